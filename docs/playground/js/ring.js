// Draws one cluster: its members in a circle, and the packets between them. Each colour also has a shape of its own.

import { lineSymbol, Pen } from "./pen.js";

// A packet flies for less than a frame, so its path stays visible for `lingers` ms on the visitor's clock.
const PACKETS = {
  news: { name: "news", colour: "news", width: 1.6, lingers: 900 },
  probe: { name: "ping or ack", colour: "probe", width: 0.7, lingers: 250 },
  indirect: { name: "indirect probe", colour: "indirect", width: 2, dashes: [7, 4], lingers: 900 },
  repair: { name: "repair or TCP", colour: "repair", width: 1.6, dashes: [2, 3], lingers: 400 },
};
const MARKS = { suspected: ["?", "indirect"], failed: ["!", "alarm"] };
const BOLD = "bold 14px sans-serif";
/** Where along its path a lost packet is shown to end, and how long it seems to fly. */
const LOST_AT = 0.6;
const LOST_FLIGHT = 350;
const PATHS_MAX = 300;

export const SYMBOLS = [
  ["running", (pen, at) => drawMember(pen, at, 6, {})],
  ["does not know yet", (pen, at) => drawInBothColours(pen, at, { isWaiting: true })],
  ["knows", (pen, at) => drawInBothColours(pen, at, { knows: true })],
  ["has raised a false alarm", (pen, at) => drawMember(pen, at, 6, { isWrong: true })],
  ["stopped", (pen, at) => drawMember(pen, at, 6, { condition: "stopped" })],
  ["paused", (pen, at) => drawMember(pen, at, 6, { condition: "paused" })],
  ["selected", (pen, at) => drawSelection(pen, at, 4)],
  ["suspected by some", (pen, at) => drawMark(pen, at, "suspected")],
  ["listed as failed by some", (pen, at) => drawMark(pen, at, "failed")],
  ...Object.values(PACKETS).map((style) => [style.name, lineSymbol(style)]),
  ["lost packet", (pen, at) => pen.cross(at, 3, PACKETS.news)],
];

export class Ring {
  constructor(canvas, colour) {
    this.canvas = canvas;
    this.colour = colour;
    this.flights = [];
    this.places = [];
  }

  /** Adds the new packets of a frame, and forgets those that have faded. `wall` is the visitor's clock. */
  follow(frame, side, wall) {
    for (const packet of side.packets) {
      const isLost = packet.due === null || frame.members[packet.to] === "stopped";
      this.flights.push({ ...packet, due: packet.due ?? packet.sent + LOST_FLIGHT, isLost });
    }
    for (const flight of this.flights) {
      if (flight.due <= frame.now) {
        flight.landed ??= wall;
      }
    }
    this.flights = this.flights.filter((flight) => freshness(flight, wall) > 0).slice(-PATHS_MAX);
  }

  clear() {
    this.flights = [];
  }

  /** If the action `countsAlarms`, the members that have responded to it are wrong. Otherwise they know some news. */
  draw(frame, side, countsAlarms, selected, wall) {
    const pen = new Pen(this.canvas);
    const count = frame.members.length;
    const centre = [pen.width / 2, pen.height / 2];
    const radius = Math.max(0, Math.min(...centre) - 24);
    const size = Math.min(8, (radius * 2.3) / count);
    const placeAt = (member, distance) => {
      const angle = angleOf(member, count, frame.cut);
      return [centre[0] + distance * Math.sin(angle), centre[1] - distance * Math.cos(angle)];
    };
    this.places = frame.members.map((_, member) => placeAt(member, radius));

    // Many paths on top of each other would hide the members.
    const thinning = Math.min(1, 100 / this.flights.length);
    for (const flight of this.flights) {
      pen.setOpacity(freshness(flight, wall) * thinning);
      drawFlight(pen, flight, frame.now, [this.places[flight.from], centre, this.places[flight.to]]);
    }
    pen.setOpacity(1);

    const reached = new Set(side.reached.map(([member]) => member));
    const waiting = new Set(side.waiting);
    for (const { member, took } of side.exempt.filter(({ reason }) => reason === "paused" && !countsAlarms)) {
      (took === null ? waiting : reached).add(member);
    }
    for (const [member, condition] of frame.members.entries()) {
      const response = countsAlarms
        ? { isWrong: reached.has(member) }
        : { knows: reached.has(member), isWaiting: waiting.has(member) };
      drawMember(pen, this.places[member], size, { condition, colour: this.colour, ...response });
      drawMark(pen, placeAt(member, radius + size + 9), side.reputations[member]);
    }
    drawSelection(pen, this.places[selected], size);
  }

  /** The member that is nearest to a point of the canvas, unless all are far away. */
  memberAt(x, y) {
    const distances = this.places.map((place) => Math.hypot(place[0] - x, place[1] - y));
    const nearest = Math.min(...distances);
    return nearest <= 24 ? distances.indexOf(nearest) : undefined;
  }
}

/** 1 while a packet flies, and then down to 0. */
function freshness(flight, wall) {
  return 1 - (wall - (flight.landed ?? wall)) / PACKETS[flight.purpose].lingers;
}

/** A cut opens a gap on each side of the members from `cut` on. */
function angleOf(member, count, cut) {
  const gap = cut === null ? 0 : count / 8;
  const seat = member + (member >= cut ? gap : 0);
  return (2 * Math.PI * seat) / (count + 2 * gap);
}

function drawFlight(pen, flight, now, [from, centre, to]) {
  const style = PACKETS[flight.purpose];
  const flown = Math.min(1, (now - flight.sent) / (flight.due - flight.sent)) * (flight.isLost ? LOST_AT : 1);
  // The path bends towards the centre, or a packet to a neighbour would hide under the members.
  const bend = between(between(from, to, 0.5), centre, 0.4);
  const along = (part) => between(between(from, bend, part), between(bend, to, part), part);
  const path = Array.from({ length: 9 }, (_, step) => along((flown * step) / 8));
  pen.line(path, style);
  if (now < flight.due) {
    pen.circle(path.at(-1), 2.5, { fill: style.colour });
  } else if (flight.isLost) {
    pen.cross(path.at(-1), 3, { colour: style.colour, width: 1.6 });
  }
}

function between(from, to, part) {
  return [from[0] + (to[0] - from[0]) * part, from[1] + (to[1] - from[1]) * part];
}

function drawMember(pen, at, size, { condition, colour, knows, isWaiting, isWrong }) {
  if (condition === "stopped") {
    pen.cross(at, size, { colour: "fg", width: 2.5 });
  } else if (condition === "paused") {
    for (const x of [at[0] - size / 2, at[0] + size / 2]) {
      const ends = [-size, size].map((down) => [x, at[1] + down]);
      pen.line(ends, { colour: "fg", width: size / 2 });
    }
  } else if (isWrong) {
    pen.triangle(at, size, "alarm");
  } else if (knows || isWaiting) {
    pen.circle(at, size, { fill: knows ? colour : "bg", colour, width: Math.min(1.5, size / 3) });
  } else {
    pen.circle(at, size * 0.75, { fill: "probe" });
  }
}

function drawInBothColours(pen, [x, y], look) {
  drawMember(pen, [x - 6, y], 5, { ...look, colour: "serf" });
  drawMember(pen, [x + 6, y], 5, { ...look, colour: "native" });
}

function drawMark(pen, at, reputation) {
  if (reputation in MARKS) {
    const [sign, colour] = MARKS[reputation];
    pen.text(sign, at, { colour, font: BOLD });
  }
}

function drawSelection(pen, at, size) {
  pen.circle(at, size + 4, { colour: "fg", width: 1.5, dashes: [3, 2] });
}
