// The run in the browser's address. It is kept in the query, because headings and the search replace the fragment.
// A link can also bring a run in its fragment, which opens it without loading the page again.

const FIELD = /^(check|version|members|seed|do)=/;
/** The punctuation of the sentence around a link, such as `)` or an encoded `…`. No run needs it at its end. */
const PUNCTUATION = /(?:%[89a-f][\da-f]|[^a-z\d=])+$/i;

/** The run in the query, without the fields of others, such as the search. Empty if there is no run. */
export function runInQuery() {
  const query = decoded(location.search);
  const fields = query.split("&").filter((field) => FIELD.test(field));
  return isStump(query) ? query : fields.join("&").replace(PUNCTUATION, "");
}

/** Empty if the fragment is no run. It may then be the name of a heading, whole or damaged. */
export function runInFragment() {
  const fragment = decoded(location.hash).replace(PUNCTUATION, "");
  return fragment.includes("=") || (isStump(fragment) && runInQuery() === "") ? fragment : "";
}

export function showRun(link) {
  history.replaceState(null, "", `?${link}`);
}

export function removeQuery() {
  history.replaceState(null, "", location.pathname + location.hash);
}

/** Whether this is what remains of a shared link that was cut within the name of its first field. */
function isStump(text) {
  return "check".startsWith(text);
}

/** A valid link is ASCII. Unlike `decodeURIComponent`, this does not throw if the link was cut within an escape. */
function decoded(part) {
  // No valid link is nearly this long, so the rest need not be copied.
  const text = part.slice(1, 10_000);
  return text.replace(/%(?:25)*([0-7][\da-f])/gi, (_, code) => String.fromCharCode(Number.parseInt(code, 16)));
}
