// Shows the members of the cluster as the agent sees them, and asks for them again every two seconds.
"use strict";

/** Shortest pause between an answer and the next request, in milliseconds. */
const PAUSE = 2000;
/** A request without an answer is given up after this many milliseconds. */
const PATIENCE = 10000;
/** Single requests may fail. After this many milliseconds without an answer, the list is marked as old. */
const OLD_AFTER = 5000;
/** More rows than this would make the browser slow. */
const ROWS_MAX = 2000;
/** Every status, in the order of "Problems first". */
const STATUSES = ["failed", "silent", "degraded", "leaving", "alive", "left"];
const WIRES = { native: "native wire", serf: "Serf's wire" };
const ENCRYPTIONS = {
  tls: "encrypted with TLS",
  key: "encrypted with a key",
  optional: "still accepts unencrypted traffic",
  none: "not encrypted",
};

const [search, order, notice, table, rows] = ["#search", "#order", "#notice", "table", "tbody"].map(find);

/** The last answer of the agent, and when it came. Its `status` is null if only the members have arrived. */
let list = null;
let listed = 0;
/** Why the last request failed. Empty if it did not. */
let failure = "";

/** The status to show. As in `swim top`, what is wrong with a live member takes the place of "alive". */
function statusOf(member) {
  if (member.status !== "alive") return member.status;
  return member.silent ? "silent" : member.degraded ? "degraded" : "alive";
}

function roundTrip(member) {
  if (member.name === list.agent) return "this agent";
  if (member.rtt_ms === undefined) return "–";
  return `${member.rtt_ms.toFixed(member.rtt_ms < 10 ? 2 : 0)} ms`;
}

/** For how long a member has had its status. Empty for one that the timeline lacks, such as "silent". */
function fillSince(cell, member) {
  const spell = list.spells.get(member.name);
  const isKnown = spell?.status === member.shown;
  setText(cell, isKnown ? `${spell.exact ? "" : "≥ "}${duration(spell.age_ms)}` : "");
  cell.title = isKnown ? `Since ${calendar.format(listed - spell.age_ms)}${spell.exact ? "" : " or earlier"}` : "";
}

function makeRow() {
  const columns = ["name", "status", "since", "rtt", "address", "zone"].map((column) => make("td", column));
  return make("tr", "", ...columns, make("td", "tags", make("div"), make("code")));
}

function fillRow(row, member) {
  const [name, status, since, rtt, address, zone, last] = row.cells;
  const [tags, command] = last.children;
  row.dataset.status = member.shown;
  setText(name, printable(member.name));
  setText(status, member.shown);
  fillSince(since, member);
  setText(rtt, roundTrip(member));
  setText(address, member.addr);
  setText(zone, printable(member.zone ?? ""));
  const texts = Object.entries(member.tags).map(([key, value]) => printable(`${key}=${value}`));
  setChildren(tags, texts, () => make("span"), setText);
  setText(command, member.status === "failed" ? whyCommand(member.name) : "");
}

const orders = {
  status: (a, b) => STATUSES.indexOf(a.shown) - STATUSES.indexOf(b.shown),
  name: () => 0,
  rtt: (a, b) => (b.rtt_ms ?? -1) - (a.rtt_ms ?? -1),
};

/** Whether a member, or a change of one, contains every word of the search. */
function isSought({ name, addr, shown, zone, tags = {} }) {
  const text = [name, addr, shown, zone, ...Object.entries(tags).map((tag) => tag.join("="))].join("\n").toLowerCase();
  const words = search.value.toLowerCase().split(/\s+/);
  return words.every((word) => text.includes(word));
}

/** The members that the search finds, in the chosen order. */
function selected() {
  const compare = orders[order.value];
  return list.members.filter(isSought).sort((a, b) => compare(a, b) || names.compare(a.name, b.name));
}

function fillCounts(element, members) {
  const groups = groupBy(members, (member) => member.shown);
  const present = STATUSES.filter((status) => groups.has(status));
  const fill = (item, status) => {
    item.dataset.status = status;
    setText(item, `${groups.get(status).length} ${status}`);
  };
  setChildren(element, present, () => make("li"), fill);
}

function showCounts() {
  fillCounts(find("#counts"), list.members);
  const texts = [...find("#counts").children].map((item) => item.textContent);
  document.title = `${texts.join(", ") || "No members"} · Members`;

  const zones = [...groupBy(list.members, (member) => member.zone ?? "")].sort(([a], [b]) => names.compare(a, b));
  const fill = (item, [zone, members]) => {
    setText(item.firstChild, printable(zone) || "No zone");
    fillCounts(item.lastChild, members);
  };
  setChildren(find("#zones"), zones, () => make("li", "", make("b"), make("ul")), fill);
  document.body.classList.toggle("zoneless", !list.members.some((member) => member.zone));
}

function showElections() {
  const fill = (item, { name, leader, reason, problem }) => {
    const [title, lead, fault] = item.children;
    setText(title, `Election ${name}`);
    setText(lead, printable(leader === null ? `Nobody leads: ${reason}` : `${leader} leads`));
    lead.className = leader === null ? "bad" : "";
    setText(fault, printable(problem ?? ""));
  };
  const create = () => make("li", "", make("b"), make("p"), make("p", "bad"));
  setChildren(find("#elections"), list.status?.elections ?? [], create, fill);
}

/** Why the whole page may be wrong. Usually empty. */
function warning(isOld) {
  if (list === null) return failure;
  if (isOld) return `No answer since ${clock.format(listed)}, so this list may be out of date. ${failure}`;
  if (list.status === null) return "/status does not answer, so the page shows only the list. A proxy may block it.";
  const { doubt } = list.status;
  return doubt === null ? "" : `This agent doubts its list, because ${printable(doubt.replace(/\s+/g, " "))}.`;
}

/** The notice above the list. Usually empty. */
function remark(shown) {
  if (list === null) return failure ? "" : "Loading…";
  if (list.members.length === 0) return "No member matches this filter.";
  if (shown.length === 0) return "No member matches the search.";
  if (shown.length > ROWS_MAX) return `Only ${ROWS_MAX} of ${shown.length} members are shown. Search for the others.`;
  return "";
}

function show() {
  const isOld = failure !== "" && Date.now() - listed > OLD_AFTER;
  const shown = list === null ? [] : selected();
  document.body.classList.toggle("old", isOld);
  setText(find("#banner"), warning(isOld));
  setText(notice, remark(shown));
  if (list === null) return;
  setText(find("#source"), `As seen by ${printable(list.agent)} at ${clock.format(listed)}`);
  find("#tools").hidden = false;
  table.hidden = shown.length === 0;
  setChildren(rows, shown.slice(0, ROWS_MAX), makeRow, fillRow);
  find("#timeline").hidden = list.status === null;
  if (list.status === null) return;
  const { version, wire, encryption, timeline } = list.status;
  setText(find("#agent"), `swim ${version} · ${WIRES[wire]} · ${ENCRYPTIONS[encryption]}`);
  // A member that the agent has forgotten keeps its lane, but no filter can be applied to it.
  const found = new Set(shown.map((member) => member.name));
  showTimeline(timeline, listed, (change) => found.has(change.name) || (filters.length === 0 && isSought(change)));
}

async function get(path) {
  const answer = await fetch(path, { signal: AbortSignal.timeout(PATIENCE) });
  if (!answer.ok) throw new Error(`The agent says: ${(await answer.text()).trim()}`);
  return answer.json();
}

async function read() {
  const start = Date.now();
  const late = setTimeout(() => {
    failure = "Waiting for the agent.";
    show();
  }, OLD_AFTER);
  try {
    // The parameters of this page are those of the list, so `/?tag=role=web` shows only web servers.
    const [{ agent, members }, status] = await Promise.all([
      get(`members${location.search}`),
      get("status").catch(() => null),
    ]);
    members.forEach((member) => (member.shown = statusOf(member)));
    const spells = new Map(status?.timeline.members.map((spell) => [spell.name, spell]));
    list = { agent, members, status, spells };
    listed = Date.now();
    failure = "";
    showCounts();
    showElections();
  } catch (error) {
    failure = error.name === "Error" ? error.message : "The agent cannot be reached; trying again.";
  }
  clearTimeout(late);
  show();
  // Long lists are work for the agent, so ask for them less often.
  const took = Date.now() - start;
  setTimeout(read, failure ? PAUSE : Math.max(PAUSE, 5 * took));
}

const filters = [...new URLSearchParams(location.search)].map(([name, value]) => `${name}=${value}`);
find("#filter").hidden = filters.length === 0;
find("#filter span").textContent = filters.map(printable).join(", ");
search.addEventListener("input", show);
order.addEventListener("change", show);
find("#period").addEventListener("change", show);
show();
read();
