// Draws the timeline: a lane for each member that has changed, by zone and then in the order of their first changes.
// So a deploy is a staircase, a flapping host is a dashed line, and a lost zone is a block.
"use strict";

/** The periods from which "Fit" chooses, in milliseconds. A quarter of each is a round time. */
const PERIODS = [1, 2, 8, 20, 40, 60].map((minutes) => minutes * 60000);
/** More lanes than this are drawn thin and without names. */
const NAMED_MAX = 40;
/** Thin lanes share this height, in pixels. */
const THIN_HEIGHT = 500;

/** The members' changes and the agent's own pauses, the oldest first. A pause counts as a change at its end. */
function changesOf({ agent, status }) {
  const pauses = status.timeline.pauses.map((pause) => ({ ...pause, name: agent, zone: status.zone, to: "paused" }));
  return [...status.timeline.changes, ...pauses].sort((a, b) => b.age_ms - a.age_ms);
}

const isPause = (change) => change.to === "paused";
/** The age at which a change began. */
const beginOf = (change) => change.age_ms + (change.length_ms ?? 0);

/** The bars of one lane, the oldest first. They begin and end at ages, and nothing is known before `known`. */
function barsOf(lane, known) {
  const changes = lane.filter((change) => !isPause(change));
  const { from, age_ms, exact } = changes[0] ?? { from: "alive", age_ms: 0, exact: true };
  const bars = from ? [{ kind: from, begin: known, end: age_ms, isOpen: true, isLate: !exact }] : [];
  changes.forEach((change, index) => {
    const onset = { begin: change.age_ms, isLate: !change.exact };
    bars.push({ ...onset, kind: change.to, end: changes[index + 1]?.age_ms ?? 0 });
    if (change.restart) bars.push({ ...onset, kind: "restarted", end: change.age_ms });
  });
  lane.filter(isPause).forEach((pause) => bars.push({ kind: "paused", begin: beginOf(pause), end: pause.age_ms }));
  return bars.sort((a, b) => b.begin - a.begin);
}

/** A bar `isLate` if the agent may have learned late of the change that it describes. */
function describeBar({ kind, begin, end, isOpen, isLate }, now) {
  const time = `${clock(now - (isOpen ? end : begin))}${isLate ? " or earlier" : ""}`;
  const text = `${kind.replace("-", " ")} ${isOpen ? "until" : "at"} ${time}`;
  if (isOpen || kind === "restarted") return text;
  if (isLate) return end === 0 ? `${text}, for ≥ ${duration(begin)}` : text;
  return `${text}, for ${begin - end < 1000 ? "less than 1 s" : duration(begin - end)}`;
}

function makeLane() {
  const track = make("div", "track");
  track.role = "img";
  return make("div", "lane", make("span", "name"), track, makeCommand(), make("ol", "times"));
}

function fillLane(lane, changes, { period, known, now, rpcAddress, showsTimes }) {
  const [label, track, command, times] = lane.children;
  const { name } = changes[0];
  const bars = barsOf(changes, known);
  setText(label, isolated(name));
  setText(command, ...(bars.some((bar) => bar.kind === "failed") ? whyCommand(name, rpcAddress) : []));
  track.ariaLabel = describeBar(bars.at(-1), now);
  const fillBar = (element, bar) => {
    element.className = bar.kind;
    element.style.right = `${(100 * bar.end) / period}%`;
    element.style.width = `${(100 * (Math.min(bar.begin, period) - bar.end)) / period}%`;
    element.title = `${isolatedText(printable(name))}: ${describeBar(bar, now)}`;
  };
  setChildren(track, bars, () => make("i"), fillBar);
  const listed = showsTimes ? bars.filter((bar) => !bar.isOpen) : [];
  setChildren(times, listed, () => make("li"), (item, bar) => setText(item, describeBar(bar, now)));
}

/** Says how many members have changed. `scope` names what limits the lanes, such as "the search", and may be empty. */
function describeCount(shown, hidden, scope, known) {
  const have = (count, kind) => `${count || "No"} ${kind}${count > 1 ? "members have" : "member has"} changed`;
  if (!scope) return `${have(shown, "")} in the last ${duration(known)}.`;
  const others = hidden > 0 ? ` ${have(hidden, "other ")}.` : "";
  return `This timeline covers only ${scope}. ${have(shown, "matching ")} in the last ${duration(known)}.${others}`;
}

/** Says how the agent's own outages distort the timeline. This applies even if a filter hides the agent's lane. */
function describeOutages(changes, now) {
  const sentences = [];
  const pause = changes.findLast(isPause);
  if (pause) {
    const end = clock(now - pause.age_ms);
    sentences.push(
      `This agent was paused or starved of CPU for ${duration(pause.length_ms)}, until ${end}.`,
      "Other members may have marked it as failed, and changes during a pause may appear late or not at all.",
    );
  }
  if (changes.some((change) => change.from === "cut-off" || change.to === "cut-off")) {
    sentences.push("While this agent was cut off, members that it shows as failed may have been healthy.");
  }
  return sentences;
}

/** Shows the changes in a `list` that `isWanted` accepts. `scope` names that selection, if there is one. */
function showTimeline(list, scope, isWanted) {
  const { now, status } = list;
  const { timeline } = status;
  const all = changesOf(list);
  const oldest = Math.max(...all.filter(isWanted).map(beginOf));
  const fitting = PERIODS.find((period) => oldest >= 0 && period > oldest) ?? PERIODS.at(-1);
  const period = Number(find("#period").value) * 60000 || fitting;
  const known = Math.min(period, timeline.span_ms);
  const showsTimes = find("#times").checked;
  const scale = { period, known, now, rpcAddress: status.rpc_addr, showsTimes };
  const changes = all.filter((change) => change.age_ms <= period);
  const lanes = [...groupBy(changes.filter(isWanted), (change) => change.name).values()];
  const zones = [...groupBy(lanes, (lane) => lane.at(-1).zone ?? "")].sort(([a], [b]) => names.compare(a, b));
  const isThin = lanes.length > NAMED_MAX && !showsTimes;

  const hidden = new Set(changes.map((change) => change.name)).size - lanes.length;
  const sentences = [describeCount(lanes.length, hidden, scope, known)];
  const hasDropped = timeline.span_ms < Math.min(period, timeline.uptime_ms);
  if (hasDropped) sentences.push("This agent's record goes back no further.");
  sentences.push(...describeOutages(changes, now));
  if (isThin) sentences.push("To see names, search or select “Show times”.");
  setText(find("#changed"), sentences.join(" "));

  const chart = find("#chart");
  chart.hidden = lanes.length === 0;
  chart.classList.toggle("thin", isThin);
  chart.style.setProperty("--thin", `${Math.min(8, THIN_HEIGHT / lanes.length)}px`);
  const ticks = [1, 0.75, 0.5, 0.25].map((part) => clockWithoutZone(now - part * period));
  ticks.push(clock(now));
  setChildren(find("#axis"), ticks, () => make("span"), setText);
  const fillZone = (element, [zone, itsLanes]) => {
    const [heading, body] = element.children;
    setText(heading, printable(zone) || (zones.length > 1 ? "No zone" : ""));
    setChildren(body, itsLanes, makeLane, (lane, own) => fillLane(lane, own, scale), ([first]) => first.name);
  };
  const makeZone = () => make("div", "lanes", make("h3"), make("div", "lanes"));
  setChildren(find("#lanes"), zones, makeZone, fillZone, ([zone]) => zone);
}
