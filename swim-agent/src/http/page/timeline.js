// Draws the timeline: a lane for each member that has changed, by zone and then in the order of their first changes.
// So a deploy is a staircase, a flapping host is a dashed line, and a lost zone is a block.
"use strict";

/** The periods from which "Fit" chooses, in milliseconds. A quarter of each is a round time. */
const PERIODS = [1, 2, 8, 20, 40, 60].map((minutes) => minutes * 60000);
/** More lanes than this are drawn thin and without names. */
const NAMED_MAX = 40;
/** Thin lanes share this height, in pixels. */
const THIN_HEIGHT = 500;
/** For so long, other agents still list a member that has failed before this one started. */
const DAY = 86400000;

function groupBy(items, keyOf) {
  const groups = new Map();
  for (const item of items) {
    if (!groups.has(keyOf(item))) groups.set(keyOf(item), []);
    groups.get(keyOf(item)).push(item);
  }
  return groups;
}

/** The bars for the changes of one member. They begin and end at ages, and nothing is known before `known`. */
function barsOf(changes, known) {
  const [first] = changes;
  const bars = first.from ? [{ kind: first.from, begin: known, end: first.age_ms, isOpen: true }] : [];
  changes.forEach((change, index) => {
    bars.push({ kind: change.to, begin: change.age_ms, end: changes[index + 1]?.age_ms ?? 0 });
    if (change.restart) bars.push({ kind: "restarted", begin: change.age_ms, end: change.age_ms });
  });
  return bars;
}

function describeBar({ kind, begin, end, isOpen }, now) {
  if (isOpen) return `${kind} until ${clock.format(now - end)}`;
  const text = `${kind} at ${clock.format(now - begin)}`;
  return kind === "restarted" ? text : `${text}, for ${duration(begin - end)}`;
}

function makeLane() {
  const track = make("div", "track");
  track.role = "img";
  return make("div", "lane", make("span", "name", make("bdi")), track, make("code"));
}

function fillLane(lane, changes, { period, known, now }) {
  const [label, track, command] = lane.children;
  const { name } = changes[0];
  const bars = barsOf(changes, known);
  setText(label.firstChild, printable(name));
  label.title = printable(name);
  setText(command, bars.some((bar) => bar.kind === "failed") ? whyCommand(name) : "");
  track.ariaLabel = describeBar(bars.at(-1), now);
  const fillBar = (element, bar) => {
    element.className = bar.kind;
    element.style.right = `${(100 * bar.end) / period}%`;
    element.style.width = `${(100 * (bar.begin - bar.end)) / period}%`;
    element.title = `${printable(name)}: ${describeBar(bar, now)}`;
  };
  setChildren(track, bars, () => make("i"), fillBar);
}

/** Shows the changes that `isWanted` accepts. Their ages count back from `now`. */
function showTimeline(timeline, now, isWanted) {
  const wanted = timeline.changes.filter(isWanted);
  const fitting = PERIODS.find((period) => period > (wanted[0]?.age_ms ?? Infinity)) ?? PERIODS.at(-1);
  const period = Number(find("#period").value) * 60000 || fitting;
  const scale = { period, known: Math.min(period, timeline.span_ms), now };
  const changes = wanted.filter((change) => change.age_ms <= period);
  const lanes = [...groupBy(changes, (change) => change.name).values()];
  const zones = [...groupBy(lanes, (lane) => lane.at(-1).zone ?? "")].sort(([a], [b]) => names.compare(a, b));
  const isThin = lanes.length > NAMED_MAX;

  const who = ["No member has", "1 member has"][lanes.length] ?? `${lanes.length} members have`;
  const sentences = [`${who} changed in the last ${duration(scale.known)}.`];
  const hasDropped = timeline.span_ms < Math.min(period, timeline.uptime_ms);
  if (hasDropped) sentences.push("This agent's record goes back no further.");
  if (timeline.uptime_ms < DAY) {
    sentences.push(`This agent started ${duration(timeline.uptime_ms)} ago, and earlier failures are not listed.`);
  }
  if (changes.some((change) => change.from === "cut-off" || change.to === "cut-off")) {
    sentences.push("While this agent was cut off, members that it shows as failed may have been healthy.");
  }
  if (isThin) sentences.push("Point at a lane, or search, to see names.");
  setText(find("#changed"), sentences.join(" "));

  const chart = find("#chart");
  chart.hidden = lanes.length === 0;
  chart.classList.toggle("thin", isThin);
  chart.style.setProperty("--thin", `${Math.min(8, THIN_HEIGHT / lanes.length)}px`);
  const ticks = [1, 0.75, 0.5, 0.25].map((part) => clockWithoutZone.format(now - part * period));
  ticks.push(clock.format(now));
  setChildren(find("#axis"), ticks, () => make("span"), setText);
  const fillZone = (element, [zone, itsLanes]) => {
    const [heading, body] = element.children;
    setText(heading, printable(zone) || (zones.length > 1 ? "No zone" : ""));
    setChildren(body, itsLanes, makeLane, (lane, itsChanges) => fillLane(lane, itsChanges, scale));
  };
  setChildren(find("#lanes"), zones, () => make("div", "", make("h3"), make("div")), fillZone);
}
