// Turns names and times into text, and puts text into the page.
//
// Names and tags come from the network. They are only ever set as text, never as markup.
"use strict";

const DEFAULT_RPC = "127.0.0.1:7373";

const find = (selector) => document.querySelector(selector);
const names = new Intl.Collator("en", { numeric: true });
// The agent's log may be in another time zone than the browser, so times name theirs.
const clock = new Intl.DateTimeFormat(undefined, { timeStyle: "long" });
const calendar = new Intl.DateTimeFormat(undefined, { dateStyle: "medium", timeStyle: "long" });
const clockWithoutZone = new Intl.DateTimeFormat(undefined, { timeStyle: "medium" });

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

/**
 * Sets a text that consists of strings and `isolated` parts, but only if it differs. Otherwise, each update would undo
 * the reader's selection of the text.
 */
function setText(element, ...parts) {
  const text = parts.map((part) => part.textContent ?? part).join("");
  if (element.textContent !== text) element.replaceChildren(...(text ? parts : []));
}

/** Gives an element one child for each item. Children are reused, which also keeps the reader's selection. */
function setChildren(parent, items, create, fill) {
  const children = [...parent.children];
  children.slice(items.length).forEach((child) => child.remove());
  items.forEach((item, index) => fill(children[index] ?? parent.appendChild(create()), item));
}
