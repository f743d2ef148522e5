// Shows the members of the cluster as the agent sees them, and asks for them again every two seconds.
"use strict";

/** Shortest pause between an answer and the next request, in milliseconds. */
const PAUSE = 2000;
/** Longest such pause. One slow answer, as from a paused agent, must not stop the updates. */
const PAUSE_MAX = 5000;
/** A request without an answer is given up after this many milliseconds. */
const PATIENCE = 10000;
/** Single requests may fail. A list is marked as old when the next one is this many milliseconds overdue. */
const OLD_AFTER = 5000;
/** The age of the list is checked at this interval, because nothing announces that the computer has slept. */
const TICK = 250;
/** More rows than this would make the browser slow. */
const ROWS_MAX = 2000;
/** By default, other agents list a failed member for this long. */
const DAY = 86400000;
/** Every status, in the order of "Problems first". */
const STATUSES = ["failed", "silent", "degraded", "leaving", "alive", "left"];
const WIRES = { native: "native protocol", serf: "Serf's protocol" };
const ENCRYPTIONS = {
  tls: "encrypted with TLS",
  key: "encrypted with a key",
  optional: "still accepts unencrypted traffic",
  none: "not encrypted",
};
const ICONS = {
  answered: "<circle cx='8' cy='8' r='6' fill='#238a55'/>",
  unanswered: "<path d='M3 3 13 13M13 3 3 13' stroke='#d9333c' stroke-width='3'/>",
};

const [search, order, times] = ["#search", "#order", "#times"].map(find);
const [notice, table, rows] = ["#notice", "table", "tbody"].map(find);

/**
 * The last answer of the agent, and when it came. Its `status` is null if only the members have arrived. The ages in
 * the status count back from the list's `now`. The list is old once it has reached the age `lifetime`.
 */
let list = null;
let listed = null;
/** Why the last request failed. Empty if it did not. */
let failure = "";

/** Reads two clocks. The time of day may be set back, and the steady clock may stop while the computer sleeps. */
const moment = () => ({ time: Date.now(), steady: performance.now() });
const elapsed = ({ time, steady }) => Math.max(Date.now() - time, performance.now() - steady);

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

/** For how long a member has had its status. Empty if the agent does not know. */
function fillSince(cell, member) {
  const spell = list.leavingSince.has(member.name)
    ? { age_ms: listed.steady - list.leavingSince.get(member.name), exact: false }
    : list.spells.get(member.name)?.find(({ status }) => status === member.shown);
  const isKnown = spell !== undefined;
  cell.title = isKnown ? `since ${calendar(list.now - spell.age_ms)}${spell.exact ? "" : " or earlier"}` : "";
  const age = isKnown ? `${spell.exact ? "" : "≥ "}${duration(spell.age_ms)}` : "";
  setText(cell, times.checked && isKnown ? `${age}, ${cell.title}` : age);
}

function makeRow() {
  const columns = ["name", "status", "since", "rtt", "address", "zone"].map((column) => make("td", column));
  return make("tr", "", ...columns, make("td", "tags", make("div"), makeCommand()));
}

function fillRow(row, member) {
  const [name, status, since, rtt, address, zone, last] = row.cells;
  const [tags, command] = last.children;
  row.dataset.status = member.shown;
  setText(name, isolated(member.name));
  setText(status, member.shown);
  fillSince(since, member);
  setText(rtt, roundTrip(member));
  setText(address, member.addr);
  setText(zone, printable(member.zone ?? ""));
  setChildren(tags, Object.entries(member.tags), () => make("span"), (item, tag) => setText(item, ...pairParts(tag)));
  setText(command, ...(member.status === "failed" ? whyCommand(member.name, list.status?.rpc_addr) : []));
}

const orders = {
  status: (a, b) => STATUSES.indexOf(a.shown) - STATUSES.indexOf(b.shown),
  name: () => 0,
  rtt: (a, b) => (b.rtt_ms ?? -1) - (a.rtt_ms ?? -1),
};

/** The members that the search finds, in the chosen order. */
function selected() {
  const compare = orders[order.value];
  const found = list.members.filter((member) => isSought(member, search.value));
  return found.sort((a, b) => compare(a, b) || names.compare(a.name, b.name));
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
    setText(title, "Election ", isolated(name));
    setText(lead, ...(leader === null ? ["No leader: ", printable(reason)] : [isolated(leader), " leads"]));
    lead.className = leader === null ? "bad" : "";
    setText(fault, printable(problem ?? ""));
  };
  const create = () => make("li", "", make("b"), make("p"), make("p", "bad"));
  setChildren(find("#elections"), list.status?.elections ?? [], create, fill);
}

/** Why the whole page may be wrong. Usually empty. */
function warning(isUnanswered) {
  if (list === null) return failure;
  if (isUnanswered) return `No answer since ${clock(listed.time)}, so this list may be out of date. ${failure}`;
  if (list.status === null) return "Cannot read /status, so this page shows only the list. A proxy may block it.";
  if (list.status.catching_up) return "The agent is catching up after a pause, so this list may be out of date.";
  const { doubt } = list;
  return doubt === null ? "" : `This list may be incomplete: ${printable(doubt.replace(/\s+/g, " "))}.`;
}

/** Suggests what a search that finds nothing may have meant, as parts for `setText`. */
function hint() {
  const parts = nearMisses(list.members, search.value).flatMap((pair) => [" or ", ...pairParts([pair])]);
  return parts.length > 0 ? [" Did you mean ", ...parts.slice(1), "?"] : [];
}

/** The notice above the list, as parts for `setText`. Usually empty. */
function remark(shown) {
  if (list === null) return failure ? [] : ["Loading…"];
  if (list.members.length === 0) return ["No member matches this filter."];
  if (shown.length === 0) return ["No member matches the search.", ...hint()];
  if (shown.length > ROWS_MAX) return [`Only ${ROWS_MAX} of ${shown.length} members are shown. Search for the others.`];
  return [];
}

/** A restarted agent does not learn of members that failed before its start, so the cluster may look healthier. */
function showWatching() {
  const uptime = list.status?.timeline.uptime_ms;
  const element = find("#watching");
  element.hidden = uptime === undefined;
  if (element.hidden) return;
  const since = `This agent has been watching for ${duration(uptime)}, since ${calendar(list.started)}.`;
  setText(element, uptime < DAY ? `${since} Members that failed before then may be missing.` : since);
}

/** Says where to run the commands that the page offers. */
function showWhy() {
  const flag = list.status === null ? ", with that agent's -rpc-addr" : "";
  const advice = "To explain a failure, run its “swim why” command on the host of the agent";
  setText(find("#why"), `${advice} “`, isolated(list.agent), `”${flag}.`);
  find("#why").hidden = find("main code:not(:empty)") === null;
}

function showStatus(shown) {
  const { version, wire, encryption } = list.status;
  setText(find("#agent"), `swim ${version} · ${WIRES[wire]} · ${ENCRYPTIONS[encryption]}`);
  const scopes = [filters.length > 0 && "the filter", search.value.trim() && "the search"].filter(Boolean);
  // A member that the agent has forgotten keeps its lane, but no filter can be applied to it.
  const found = new Set(shown.map((member) => member.name));
  const isWanted = (change) => found.has(change.name) || (filters.length === 0 && isSought(change, search.value));
  showTimeline(list, scopes.join(" and "), isWanted);
}

/** Sets the title and the icon, which are all that a tab in the background shows. */
function showTab(isUnanswered) {
  const counts = [...find("#counts").children].map((item) => item.textContent).join(", ") || "No members";
  const summary = list === null ? (isUnanswered ? "Error" : "Loading") : isUnanswered ? "No answer" : counts;
  setText(find("title"), `${summary} · Members`);
  const shape = isUnanswered ? ICONS.unanswered : ICONS.answered;
  const image = `<svg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 16 16'>${shape}</svg>`;
  const [icon, address] = [find("link[rel=icon]"), `data:image/svg+xml,${encodeURIComponent(image)}`];
  if (icon.href !== address) icon.href = address;
}

/** Dims an old list. Only a failed request raises the alarm, because browsers delay the updates of hidden tabs. */
function showAge() {
  const isOld = list === null || elapsed(listed) >= list.lifetime;
  const isUnanswered = isOld && failure !== "";
  document.body.classList.toggle("old", isOld);
  setText(find("#banner"), warning(isUnanswered));
  showTab(isUnanswered);
}

function show() {
  const shown = list === null ? [] : selected();
  showAge();
  document.body.classList.toggle("timed", times.checked);
  setText(notice, ...remark(shown));
  if (list === null) return;
  setText(find("#source"), "As seen by ", isolated(list.agent), ` at ${clock(listed.time)}`);
  find("#tools").hidden = false;
  table.hidden = shown.length === 0;
  setChildren(rows, shown.slice(0, ROWS_MAX), makeRow, fillRow, (member) => member.name);
  find("#timeline").hidden = list.status === null;
  if (list.status !== null) showStatus(shown);
  showWatching();
  showWhy();
}

/** Explains an answer with an error status. A proxy's own error page is never shown. */
async function refusal(answer) {
  const { status } = answer;
  const text = await answer.text();
  const isAgents = new RegExp(`^${status} [A-Za-z ]+: `).test(text);
  if (isAgents) return `The agent says: ${printable(text.trim())}`;
  const isUnreachable = status >= 502 && status <= 504;
  return `HTTP ${status}: ${isUnreachable ? "the proxy cannot reach the agent" : "a proxy has refused the request"}.`;
}

async function get(path) {
  // A relative address would inherit any credentials in the page's address, and `fetch` refuses those.
  const address = new URL(path, location.origin + location.pathname);
  const answer = await fetch(address, { signal: AbortSignal.timeout(PATIENCE) });
  if (!answer.ok) throw new Error(await refusal(answer));
  if (answer.headers.get("Content-Type")?.includes("html")) {
    throw new Error("A proxy has answered instead of the agent. Reload this page.");
  }
  return answer.json();
}

/** When the agent started, by the browser's clock. Prefers the previous estimate, so that times do not jitter. */
function startOf(uptime) {
  const estimate = Date.now() - uptime;
  return Math.abs(estimate - list?.started) < 1000 ? list.started : estimate;
}

async function read() {
  showAge();
  const start = moment();
  let pause = PAUSE;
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
    const spells = groupBy(status?.timeline.members ?? [], (spell) => spell.name);
    const uptime = status?.timeline.uptime_ms ?? 0;
    const started = startOf(uptime);
    listed = moment();
    const took = elapsed(start);
    // One late answer may have waited for a suspended tab. Two in a row mean that the agent is slow to reach.
    const isLate = took > OLD_AFTER;
    const isOld = (isLate && !list?.isLate) || status?.catching_up;
    // Long lists are work for the agent, so ask for them less often.
    if (!isOld) pause = Math.min(Math.max(PAUSE, 5 * took), PAUSE_MAX);
    const lifetime = isOld ? 0 : pause + OLD_AFTER;
    // The members may have been read just before the doubt ended, so the doubt also applies to the next list.
    const doubt = status?.doubt ?? list?.status?.doubt ?? null;
    // The agent does not record when a member begins to leave, so count from the first list that shows it.
    const leaving = members.filter(({ shown }) => shown === "leaving");
    const leavingSince = new Map(leaving.map(({ name }) => [name, list?.leavingSince.get(name) ?? listed.steady]));
    list = { agent, members, status, doubt, spells, leavingSince, started, now: started + uptime, lifetime, isLate };
    failure = "";
    showCounts();
    showElections();
  } catch (error) {
    failure = error.name === "Error" ? error.message : "Cannot reach the agent. Trying again.";
  }
  clearTimeout(late);
  show();
  setTimeout(read, pause);
}

const filters = [...new URLSearchParams(location.search)];
find("#filter").hidden = filters.length === 0;
setText(find("#filter b"), ...filters.flatMap((filter) => [", ", ...pairParts(filter)]).slice(1));
find("#tools").addEventListener("input", show);
find("#tools").addEventListener("input", saveControls);
addEventListener("hashchange", restoreControls);
addEventListener("hashchange", show);
document.addEventListener("visibilitychange", showAge);
setInterval(showAge, TICK);
restoreControls();
show();
read();
