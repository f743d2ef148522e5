// Keeps the search and the other controls in the page's address, so that a reload or a link shows the same view.
//
// They go into the fragment, because the query contains the filters for the agent.
"use strict";

const controls = [...document.querySelectorAll("#tools input, #tools select")];

/** A control's state as text. Empty for the default. */
function stateOf(control) {
  if (control.type === "checkbox") return control.checked ? "on" : "";
  return control.selectedIndex === 0 ? "" : control.value;
}

function saveControls() {
  const states = controls.map((control) => [control.id, stateOf(control)]).filter(([, state]) => state);
  const fragment = states.length > 0 ? `#${new URLSearchParams(states)}` : "";
  // Only a relative address keeps the credentials that the current one may contain, and the browser requires that.
  history.replaceState(null, "", `./${location.search}${fragment}`);
}

function restoreControls() {
  const states = new URLSearchParams(location.hash.slice(1));
  for (const control of controls) {
    const state = states.get(control.id) ?? "";
    if (control.type === "checkbox") control.checked = state === "on";
    else control.value = state;
    if (control.selectedIndex === -1) control.selectedIndex = 0;
  }
}
