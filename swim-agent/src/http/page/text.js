// Turns names and times into text, and puts text into the page.
//
// Names and tags come from the network. They are only ever set as text, never as markup.
"use strict";

const find = (selector) => document.querySelector(selector);
const names = new Intl.Collator("en", { numeric: true });
// The agent's log may be in another time zone than the browser, so times name theirs.
const clock = new Intl.DateTimeFormat(undefined, { timeStyle: "long" });
const calendar = new Intl.DateTimeFormat(undefined, { dateStyle: "medium", timeStyle: "long" });
const clockWithoutZone = new Intl.DateTimeFormat(undefined, { timeStyle: "medium" });

/** Escapes characters that are invisible or change the direction of the text, as `swim members` does on a terminal. */
function printable(text) {
  const hidden = /[\p{Cc}\p{Cf}\p{Zl}\p{Zp}\u115f\u1160\u3164]/gu;
  return text.replace(hidden, (character) => `\\u{${character.codePointAt(0).toString(16)}}`);
}

function duration(milliseconds) {
  const seconds = Math.floor(milliseconds / 1000);
  if (seconds < 120) return `${seconds} s`;
  if (seconds < 2 * 3600) return `${Math.floor(seconds / 60)} min`;
  if (seconds < 2 * 86400) return `${Math.floor(seconds / 3600)} h`;
  return `${Math.floor(seconds / 86400)} days`;
}

/** The command that explains a member's failure, for a POSIX shell or fish. */
function whyCommand(name) {
  // Such a name cannot be pasted safely, or is not UTF-8. Without a name, the command lists the latest failures.
  if (printable(name) !== name || name.includes("\ufffd")) return "swim why";
  // Backslashes stand outside of the quotes, because fish interprets them inside.
  const word = /^[\w.-]+$/.test(name) ? name : `'${name.replace(/['\\]/g, "'\\$&'")}'`;
  return name.startsWith("-") ? `swim why -- ${word}` : `swim why ${word}`;
}

function make(tag, className = "", ...children) {
  const element = document.createElement(tag);
  if (className) element.className = className;
  element.append(...children);
  return element;
}

/** Changes a text only if it differs. Otherwise, each update would undo the reader's selection of the text. */
function setText(element, text) {
  if (element.textContent !== text) element.textContent = text;
}

/** Gives an element one child for each item. Children are reused, which also keeps the reader's selection. */
function setChildren(parent, items, create, fill) {
  const children = [...parent.children];
  children.slice(items.length).forEach((child) => child.remove());
  items.forEach((item, index) => fill(children[index] ?? parent.appendChild(create()), item));
}
