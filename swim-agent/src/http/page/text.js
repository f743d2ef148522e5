// Turns names and times into text, and puts text into the page.
//
// Names and tags come from the network. They are only ever set as text, never as markup.
"use strict";

const DEFAULT_RPC = "127.0.0.1:7373";

const find = (selector) => document.querySelector(selector);
const names = new Intl.Collator("en", { numeric: true });
// The agent's log may be in another time zone than the browser, so times name theirs.
const clock = timeFormat({ timeStyle: "long" });
const calendar = timeFormat({ dateStyle: "medium", timeStyle: "long" });
const clockWithoutZone = timeFormat({ timeStyle: "medium" });

/** Characters that are invisible or change the direction of the text. */
const HIDDEN = String.raw`[\p{Cc}\p{Cf}\p{Zl}\p{Zp}\u115f\u1160\u3164]`;
/** Next to a visible character outside ASCII, a joiner is part of a word or an emoji. Elsewhere, it only disguises. */
const JOINABLE = String.raw`(?!${HIDDEN})[^\p{ASCII}\s]`;
const JOINER_IN_WORD = String.raw`(?<=${JOINABLE})[\u200c\u200d]|[\u200c\u200d]${JOINABLE}`;
const ESCAPED = new RegExp(`(?!${JOINER_IN_WORD})${HIDDEN}`, "gu");

/** Escapes characters that could mislead the reader. */
function printable(text) {
  return text.replace(ESCAPED, (character) => `\\u{${character.codePointAt(0).toString(16)}}`);
}

/** Like `isolated`, but within a string, because a tooltip cannot contain elements. */
function isolatedText(text) {
  return `\u2068${text}\u2069`;
}

/** Times are in the browser's language, which may be read from the right. */
function timeFormat(options) {
  const { format } = new Intl.DateTimeFormat(undefined, options);
  return (time) => isolatedText(format(time));
}

function duration(milliseconds) {
  const seconds = Math.floor(milliseconds / 1000);
  if (seconds < 120) return `${seconds} s`;
  if (seconds < 2 * 3600) return `${Math.floor(seconds / 60)} min`;
  if (seconds < 2 * 86400) return `${Math.floor(seconds / 3600)} h`;
  return `${Math.floor(seconds / 86400)} days`;
}

/** Quotes a word for a POSIX shell or fish. Backslashes go outside the quotes, because fish interprets them inside. */
function shellWord(text) {
  return /^[\w.:/-]+$/.test(text) ? text : `'${text.replace(/['\\]/g, "'\\$&'")}'`;
}

/** The command that explains a member's failure when it runs on the agent's host, as parts for `setText`. */
function whyCommand(name, rpcAddress) {
  const command = rpcAddress && rpcAddress !== DEFAULT_RPC ? `swim why -rpc-addr=${shellWord(rpcAddress)}` : "swim why";
  // Such a name cannot be pasted safely, or is not UTF-8. Without a name, the command lists the latest failures.
  if (printable(name) !== name || name.includes("\ufffd")) return [command];
  return [command, name.startsWith("-") ? " -- " : " ", isolated(shellWord(name))];
}

function make(tag, className = "", ...children) {
  const element = document.createElement(tag);
  if (className) element.className = className;
  element.append(...children);
  return element;
}

/** A user's text in its own writing direction. Otherwise, a Hebrew word looks the same before and after a number. */
function isolated(text) {
  return make("bdi", "", printable(text));
}

/** A tag or a filter such as `tag=role=web`, as parts for `setText`. */
function pairParts(pair) {
  return pair.join("=").split("=").flatMap((part) => ["=", isolated(part)]).slice(1);
}

/** An element for a command. It selects its text when it gets the focus, so that the keyboard can copy the command. */
function makeCommand() {
  const element = make("code");
  element.tabIndex = 0;
  element.addEventListener("focus", () => getSelection().selectAllChildren(element));
  return element;
}

/** Replaces the invisible characters of `isolatedText` with elements, so that the reader does not copy them. */
function expand(part) {
  if (typeof part !== "string") return part;
  return part.split(/\u2068(.*?)\u2069/).map((piece, index) => (index % 2 ? make("bdi", "", piece) : piece));
}

/**
 * Sets a text that consists of strings and `isolated` parts, but only if it differs. Otherwise, each update would undo
 * the reader's selection of the text.
 */
function setText(element, ...given) {
  const parts = given.flatMap(expand).filter(Boolean);
  const text = parts.map((part) => part.textContent ?? part).join("");
  if (element.textContent !== text) element.replaceChildren(...(text ? parts : []));
}

function groupBy(items, keyOf) {
  const groups = new Map();
  for (const item of items) {
    if (!groups.has(keyOf(item))) groups.set(keyOf(item), []);
    groups.get(keyOf(item)).push(item);
  }
  return groups;
}

/** The key of the item that each child of `setChildren` shows. */
const keys = new WeakMap();

/**
 * Gives an element one child for each item. An item keeps its child for as long as it keeps its key, by default its
 * index. So the focus and the reader's selection stay with the item.
 */
function setChildren(parent, items, create, fill, keyOf = (_, index) => index) {
  const unused = groupBy(parent.children, (child) => keys.get(child));
  const children = items.map((item, index) => {
    const key = keyOf(item, index);
    const child = unused.get(key)?.shift() ?? create();
    keys.set(child, key);
    fill(child, item);
    return child;
  });
  [...unused.values()].flat().forEach((child) => child.remove());
  arrange(parent, children);
}

/** Puts the children in order. The child with the focus or the selection would lose it, so the others move instead. */
function arrange(parent, children) {
  let next = parent.firstElementChild;
  for (const child of children) {
    if (child === next || isInUse(child, parent)) next = child.nextElementSibling;
    else parent.insertBefore(child, next);
  }
}

/** True for at most one child of `parent`. */
function isInUse(child, parent) {
  if (child.parentNode !== parent) return false;
  return child.contains(parent.contains(document.activeElement) ? document.activeElement : getSelection().anchorNode);
}
