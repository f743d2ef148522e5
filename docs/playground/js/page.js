// Finds and changes the elements of the page.

export const element = (name) => document.getElementById(`pg-${name}`);

/** Scrolls to an element. Closes mdBook's search, whose results arrive later and would push the element away. */
export function reveal(target) {
  document.querySelector("#mdbook-search-toggle[aria-expanded=true]")?.click();
  target.scrollIntoView();
  // After a jump upwards, mdBook leaves its menu bar in the middle of the page until a second scroll event.
  document.dispatchEvent(new Event("scroll"));
}

/** Leaves an unchanged text alone, so that it can be selected, and is not announced again. */
export function setText(target, text) {
  if (target.textContent !== text) {
    target.textContent = text;
  }
}
