// Finds and changes the elements of the page.

export const element = (name) => document.getElementById(`pg-${name}`);

/** Leaves an unchanged text alone, so that it can be selected, and is not announced again. */
export function setText(target, text) {
  if (target.textContent !== text) {
    target.textContent = text;
  }
}
