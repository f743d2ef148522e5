// What the page says about times, actions and results. Times are in microseconds.

export const SECOND = 1e6;

export function duration(time) {
  if (time < 10_000) {
    return `${(time / 1000).toFixed(1)} ms`;
  }
  return time < SECOND ? `${Math.round(time / 1000)} ms` : `${(time / SECOND).toFixed(1)} s`;
}

// For each action: what has happened, and what the members then have done.
const ACTIONS = {
  event: [(who) => `n${who} sends an event.`, "have the event"],
  kill: [(who) => `n${who} is killed, and its host closes its connections.`, "know of the failure"],
  unplug: [(who) => `n${who} loses power, and falls silent.`, "know of the failure"],
  stall: [(who) => `n${who} is paused for 2 s.`, "have wrongly reported it as failed"],
  pause: [(who) => `n${who} is paused for 10 s.`, "have wrongly reported it as failed"],
  cut: [() => "A third of the members is cut off.", "list the whole other side as failed"],
  heal: [(_, loss) => healing(loss), "list all members as alive"],
  loss: [(percent) => `The network loses ${percent} % of the packets.`, "have wrongly reported a failure"],
};

function healing(loss) {
  const rest = loss > 0 ? ` The network still loses ${loss} % of the packets.` : "";
  return `Any partition ends, and stopped members restart.${rest}`;
}

/** `loss` is the network's packet loss, in percent. */
export function story(action, loss) {
  return action ? ACTIONS[action.verb][0](action.value, loss) : "The clusters are calm. Members only ping each other.";
}

/** Announces the next action of a link. Its age is negative. */
export function preview(next, loss) {
  return `Next, in ${duration(-next.age)}: ${story(next, loss)}`;
}

/** Whether all members should find out about an action. A pause or packet loss should ideally go unreported. */
export function isNews(action) {
  return !["loss", "stall", "pause"].includes(action.verb);
}

export function isDone(side) {
  return side.reached.length === side.watched;
}

export function result(action, side) {
  const [, deed] = ACTIONS[action.verb];
  if (side.watched === 0) {
    return "All members already listed it as failed";
  }
  if (isDone(side)) {
    const [, took] = side.reached.at(-1);
    return took === 0 ? `All ${side.watched} already ${deed}` : `All ${side.watched} ${deed} after ${duration(took)}`;
  }
  return `${side.reached.length} of ${side.watched} ${deed}`;
}

/** What has become of the members that the result does not count. `conditions` says which members run now. */
export function exempt(action, side, conditions) {
  const groups = Map.groupBy(side.exempt, (it) => fateOf(it, conditions[it.member], isNews(action)));
  const sentences = Array.from(groups, ([fate, group]) => {
    const [is, was, has] = group.length === 1 ? ["is", "was", "has"] : ["are", "were", "have"];
    const news = action.verb === "event" ? "got the event" : "caught up";
    const took = Math.max(...group.map((it) => it.took));
    const predicates = {
      stopped: `${has} stopped`,
      cut_off: `${is} cut off`,
      earlier: "already listed it as failed",
      paused: `${is} paused`,
      resumed: `${was} paused`,
      behind: `${was} paused, and ${has} not ${news} yet`,
      late: `${was} paused, and ${news} after ${duration(took)}`,
    };
    return `${names(group.map((it) => it.member))} ${predicates[fate]}.`;
  });
  return sentences.join(" ");
}

function fateOf({ reason, took }, condition, hasNews) {
  if (reason !== "paused" || condition === "paused") {
    return reason;
  }
  if (!hasNews || took === 0) {
    return "resumed";
  }
  return took === null ? "behind" : "late";
}

function names(members) {
  const shown = members.slice(0, 4).map((member) => `n${member}`);
  const rest = members.length - shown.length;
  return new Intl.ListFormat("en-GB").format(rest > 0 ? [...shown, `${rest} more`] : shown);
}

export function packets(side) {
  return `${side.packets_needed} packets ${isDone(side) ? "until then" : "so far"}`;
}

export function realAgents(side, time) {
  return `30 real ${side === "serf" ? "Serf" : "swim"} agents without loss need ${time}`;
}

export function speed(factor) {
  if (factor === 0) {
    return "The clock is stopped.";
  }
  if (factor < 0.6) {
    return `The clock runs ${Number((1 / factor).toPrecision(2))} times slower than real time.`;
  }
  return factor < 1.5 ? "The clock runs in real time." : `The clock runs ${Math.round(factor)} times as fast.`;
}

/** What the selected member believes. */
export function view(member, condition, side) {
  if (condition === "stopped") {
    return `n${member} has stopped.`;
  }
  const withBelief = (belief) => side.view.flatMap((it, other) => (it === belief ? [other] : []));
  const parts = [`${withBelief("alive").length} alive`];
  for (const belief of ["suspected", "failed", "unknown"]) {
    const members = withBelief(belief);
    if (members.length > 0) {
      parts.push(`${members.length} ${belief} (${names(members)})`);
    }
  }
  const refutations = side.refutations > 0 ? ` Its refutations: ${side.refutations}.` : "";
  return `n${member}'s view: ${parts.join(", ")}.${refutations}`;
}
