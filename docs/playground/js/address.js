// The run in the browser's address. It is kept in the query, because headings and the search replace the fragment.
// A link can also bring a run in its fragment, which opens it without loading the page again.

const FIELD = /^(check|version|members|seed|do)=/;

/** The run in the query, without the fields of others, such as the search. Empty if there is no run. */
export function runInQuery() {
  const fields = decoded(location.search).split("&");
  return fields.filter((field) => FIELD.test(field)).join("&");
}

/** Empty if the fragment is empty or names a heading. */
export function runInFragment() {
  return namesHeading() ? "" : decoded(location.hash);
}

export function namesHeading() {
  return document.getElementById(decoded(location.hash)) !== null;
}

export function showRun(link) {
  history.replaceState(null, "", `?${link}`);
}

export function removeQuery() {
  history.replaceState(null, "", location.pathname + location.hash);
}

/** A valid link is ASCII. Unlike `decodeURIComponent`, this does not throw if the link was cut within an escape. */
function decoded(part) {
  // No valid link is nearly this long, so the rest need not be copied.
  const text = part.slice(1, 10_000);
  return text.replace(/%(?:25)*([0-7][\da-f])/gi, (_, code) => String.fromCharCode(Number.parseInt(code, 16)));
}
