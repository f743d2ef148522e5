// The two live clusters: their controls, their clock, and the link in the browser's address.

import { CURVES, drawChart } from "./chart.js";
import { fillLegend, lineSymbol } from "./pen.js";
import { Ring, SYMBOLS } from "./ring.js";
import * as words from "./words.js";

const SIDES = { serf: "Serf's protocol", native: "the native protocol" };
/** A longer time between two frames counts as this one, in ms. The tab may have been hidden. */
const FRAME_MAX = 100;
/** Without animation, the picture changes only this often, in ms. */
const STILL_FRAME = 1000;

const element = (name) => document.getElementById(`pg-${name}`);

export class Live {
  /** `build` has the `version` of this build, and `real`, the times of real agents for some actions. */
  constructor(ask, build) {
    this.ask = ask;
    this.build = build;
    this.rings = Object.keys(SIDES).map((side) => new Ring(element(side).querySelector("canvas"), side));
    this.selected = 0;
    this.drawnAt = -Infinity;
    element("motion").checked = !matchMedia("(prefers-reduced-motion: reduce)").matches;
    this.listen();
    this.drawLegends();
    if (!this.openAddress()) {
      this.open("");
    }
    requestAnimationFrame((wall) => this.tick(wall, wall));
  }

  listen() {
    for (const button of element("live").querySelectorAll("[data-action]")) {
      const { action, needsMember } = button.dataset;
      button.onclick = () => this.act(needsMember === undefined ? action : `${action}-${this.selected}`);
    }
    element("loss").onchange = ({ target }) => this.act(`loss-${target.value}`);
    element("loss").oninput = () => this.drawLoss();
    element("member").onchange = ({ target }) => this.select(Number(target.value));
    for (const ring of this.rings) {
      ring.canvas.onclick = ({ offsetX, offsetY }) => this.select(ring.memberAt(offsetX, offsetY) ?? this.selected);
    }

    const restart = (link) => this.restart(link);
    element("size").onchange = ({ target }) => restart(`members=${target.value}&seed=${this.run.seed}&do=`);
    element("replay").onclick = () => restart(this.run.link);
    element("reseed").onclick = () => restart(`${this.run.link}&seed=${Math.floor(Math.random() * 1e9)}`);
    element("reset").onclick = () => restart(`members=${this.run.members}&seed=${this.run.seed}&do=`);
    const follow = () => {
      if (this.openAddress()) {
        element("live").scrollIntoView();
      }
    };
    addEventListener("hashchange", follow);
    // A link to the present address changes nothing, but should play its run again.
    addEventListener("click", ({ target }) => {
      if (target.closest("a")?.href === location.href) {
        follow();
      }
    });
  }

  /** Opens the run in the browser's address, and returns whether there was one. A heading's anchor is none. */
  openAddress() {
    const link = location.hash.slice(1);
    if (!link.includes("=")) {
      return false;
    }
    try {
      // No valid link is nearly this long, so the rest need not be copied.
      this.open(link.slice(0, 10_000));
    } catch (error) {
      notify(`This link cannot be played: ${error.message}.`);
      return false;
    }
    const { version } = this.run;
    const differs = version !== null && version !== this.build.version;
    notify(differs ? `This link is from build ${version}, but this is ${this.build.version}. The run may differ.` : "");
    return true;
  }

  open(link) {
    this.run = this.ask({ open: link });
    this.selected = Math.min(this.selected, this.run.members - 1);
    const names = Array.from({ length: this.run.members }, (_, member) => new Option(`n${member}`, member));
    element("member").replaceChildren(...names);
    element("member").value = this.selected;
    element("size").value = this.run.members;
    for (const ring of this.rings) {
      ring.clear();
    }
    this.advance(0);
    this.draw();
  }

  restart(link) {
    this.open(link);
    this.publish();
  }

  act(action) {
    try {
      this.run = this.ask({ act: action });
      this.publish();
    } catch (error) {
      notify(`That is not possible: ${error.message}.`);
    }
    this.advance(this.frame.now);
    this.draw();
  }

  /** Puts the run into the browser's address. Any notice was about the run before. */
  publish() {
    history.replaceState(null, "", `#version=${this.build.version}&${this.run.link}`);
    notify("");
  }

  select(member) {
    this.selected = member;
    element("member").value = member;
    this.advance(this.frame.now);
    this.draw();
  }

  tick(wall, previous) {
    const elapsed = Math.min(FRAME_MAX, wall - previous) * 1000;
    this.advance(this.frame.now + Math.ceil(elapsed * this.speed()));
    if (element("motion").checked || wall - this.drawnAt >= STILL_FRAME) {
      this.draw();
    }
    requestAnimationFrame((next) => this.tick(next, wall));
  }

  advance(until) {
    const loss = this.frame?.loss;
    this.frame = this.ask({ advance: { until, selected: this.selected } });
    const [at, text] = this.frame.latest ?? [];
    const [verb, value] = text?.split("-") ?? [];
    this.action = verb && { verb, value, age: this.frame.now - at };
    if (this.frame.loss !== loss) {
      element("loss").value = this.frame.loss;
    }
    for (const [index, ring] of this.rings.entries()) {
      if (element("motion").checked) {
        ring.follow(this.frame, this.frame.sides[index], performance.now());
      } else {
        ring.clear();
      }
    }
  }

  /**
   * An event needs a millisecond or a second, and a failure up to ten seconds, so no single speed shows them all. After
   * an action with a quick effect, the clock starts 2000 times too slow, and gains a factor of ten in two seconds.
   */
  speed() {
    const chosen = element("clock").value;
    if (this.frame.is_over || chosen !== "automatic") {
      return this.frame.is_over ? 0 : Number(chosen);
    }
    if (!this.action) {
      return 1;
    }
    const { verb, age } = this.action;
    const isQuick = verb === "event" || verb === "kill";
    const growing = isQuick ? ((age + 400) * 1.2) / words.SECOND : Math.max(1, age / (5 * words.SECOND));
    const isWaiting = !["loss", "stall", "pause"].includes(verb) && !this.frame.sides.every(words.isDone);
    const isBetweenSteps = this.frame.has_more_actions && !isWaiting && age > 10 * words.SECOND;
    return Math.min(growing, isWaiting ? 4 : 1) * (isBetweenSteps ? 8 : 1);
  }

  draw() {
    const { frame, action } = this;
    this.drawnAt = performance.now();
    setText(element("story"), frame.is_over ? "The run has ended after one hour." : words.story(action));
    setText(element("time"), `${action ? `${words.duration(action.age)} later. ` : ""}${words.speed(this.speed())}`);
    this.drawLoss();

    const curves = {};
    const outcomes = [];
    for (const [index, [name, title]] of Object.entries(SIDES).entries()) {
      const side = frame.sides[index];
      this.drawSide(name, side);
      this.rings[index].draw(frame, side, this.selected, this.drawnAt);
      if (action) {
        curves[name] = staircase(side, action.age);
      }
      if (action && words.isDone(side)) {
        outcomes.push(`With ${title}: ${words.result(action, side)}.`);
      }
    }
    // Screen readers announce only this, and not each change of the counts.
    setText(element("outcome"), outcomes.join(" "));
    drawChart(element("progress"), curves);
    element("live").dataset.now = frame.now;
    element("live").dataset.digests = frame.sides.map((side) => side.digest).join(" ");
  }

  drawSide(name, side) {
    const { action, selected } = this;
    const part = (kind) => element(name).querySelector(`.${kind}`);
    const real = this.build.real[action?.verb]?.[name];
    setText(part("result"), action ? words.result(action, side) : "");
    setText(part("packets"), action ? words.packets(side) : "");
    setText(part("real"), real ? words.realAgents(name, real) : "");
    setText(part("view"), words.view(selected, this.frame.members[selected], side));
  }

  drawLoss() {
    setText(element("loss-text"), `${element("loss").value} %`);
  }

  drawLegends() {
    fillLegend(element("symbols"), SYMBOLS);
    const curves = Object.entries(SIDES).map(([name, title]) => [
      `share that knows, ${title}`,
      lineSymbol(CURVES[name]),
    ]);
    fillLegend(element("curves"), curves);
  }
}

/** The share of the members that have reached the goal, from the action until `now`. */
function staircase({ reached, watched }, now) {
  const steps = reached.flatMap(([, time], before) => [before, before + 1].map((count) => [time, count / watched]));
  return [[0, 0], ...steps, [now, reached.length / watched]];
}

function notify(text) {
  setText(element("notice"), text);
}

/** Leaves an unchanged text alone, so that it can be selected, and is not announced again. */
function setText(target, text) {
  if (target.textContent !== text) {
    target.textContent = text;
  }
}
