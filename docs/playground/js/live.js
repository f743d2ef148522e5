// The two live clusters: their controls, their clock, and the link in the browser's address.

import * as address from "./address.js";
import { CURVES, drawChart } from "./chart.js";
import { element, reveal, setText } from "./page.js";
import { fillLegend, lineSymbol } from "./pen.js";
import { Ring, SYMBOLS } from "./ring.js";
import * as words from "./words.js";

const SIDES = { serf: "Serf's protocol", native: "the native protocol" };
/** A longer time between two frames counts as this one, in ms. The tab may have been hidden. */
const FRAME_MAX = 100;
/** Without animation, the picture changes only this often, in ms. */
const STILL_FRAME = 1000;
/** The automatic clock runs at most this many times as fast as real time. */
const FAST_FORWARD = 60;
/** The automatic clock does not fast-forward for this long after an action. */
const AFTERMATH = 10 * words.SECOND;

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
    this.openAddress();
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
    element("copy").onclick = () => this.copyLink();
    addEventListener("popstate", () => this.openAddress());
  }

  /** Opens the run in the browser's address, unless only the heading or the search has changed. */
  openAddress() {
    const brought = address.runInFragment();
    const link = brought || address.runInQuery();
    if (!brought && link === this.shown) {
      return;
    }
    try {
      notify("");
      this.open(link);
      if (brought) {
        address.showRun(link);
      }
      const { version } = this.run;
      if (version !== null && version !== this.build.version) {
        const unchecked = link.startsWith("check=") ? "" : " The link has no checksum, so it may also be incomplete.";
        notify(
          `This link is from build ${version}, but this is ${this.build.version}. The run may differ.${unchecked}`,
        );
      }
    } catch (error) {
      // Any action would look like a part of the link.
      this.open("do=");
      notify(`This link cannot be played: ${error.message}.`);
      if (brought) {
        address.removeQuery();
      }
    }
    this.shown = address.runInQuery();
    // A heading or a search in a shared address only says where its sender has read on.
    if (link) {
      reveal(element("live"));
    }
  }

  open(link) {
    this.run = this.ask({ open: link });
    this.frame = undefined;
    setText(element("copied"), "");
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
    this.shown = this.ask({ share: this.build.version });
    address.showRun(this.shown);
    notify("");
    setText(element("copied"), "");
  }

  async copyLink() {
    this.publish();
    try {
      await navigator.clipboard.writeText(location.href);
      setText(element("copied"), "Copied.");
    } catch {
      setText(element("copied"), "The browser does not allow that, so copy the link from its address bar.");
    }
  }

  select(member) {
    this.selected = member;
    element("member").value = member;
    this.advance(this.frame.now);
    this.draw();
  }

  tick(wall, previous) {
    const elapsed = Math.min(FRAME_MAX, wall - previous) * 1000;
    // Stop at the next action, because its effect may be over within one frame at this speed.
    const [nextAt] = this.frame.next ?? [Infinity];
    this.advance(Math.min(nextAt, this.frame.now + Math.ceil(elapsed * this.speed())));
    if (element("motion").checked || wall - this.drawnAt >= STILL_FRAME) {
      this.draw();
    }
    requestAnimationFrame((next) => this.tick(next, wall));
  }

  advance(until) {
    const { loss, skipped = null } = this.frame ?? {};
    this.frame = this.ask({ advance: { until, selected: this.selected } });
    this.action = parseAction(this.frame.latest, this.frame.now);
    this.next = parseAction(this.frame.next, this.frame.now);
    if (this.frame.skipped !== skipped) {
      notify(`An action of this link was skipped: ${this.frame.skipped}.`);
    }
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
      return this.idleSpeed(this.frame.now);
    }
    const { verb, age } = this.action;
    const isQuick = verb === "event" || verb === "kill";
    const growing = isQuick ? ((age + 400) * 1.2) / words.SECOND : Math.max(1, age / (5 * words.SECOND));
    if (words.isNews(this.action) && !this.frame.sides.every(words.isDone)) {
      return Math.min(growing, 4);
    }
    return Math.min(growing, 1) * this.idleSpeed(age - AFTERMATH);
  }

  /** Speeds up the longer nothing has happened, and slows down to real time just before the link's next action. */
  idleSpeed(idle) {
    const left = this.next ? -this.next.age : 0;
    return Math.max(1, Math.min(FAST_FORWARD, (2 * idle) / words.SECOND, left / words.SECOND));
  }

  draw() {
    const { frame, action } = this;
    this.drawnAt = performance.now();
    setText(element("story"), frame.is_over ? "The run has ended after one hour." : words.story(action, frame.loss));
    setText(element("next"), this.next ? words.preview(this.next, frame.loss) : "");
    setText(element("time"), `${action ? `${words.duration(action.age)} later. ` : ""}${words.speed(this.speed())}`);
    this.drawLoss();
    const countsAlarms = action !== null && !words.isNews(action);
    if (countsAlarms !== this.countsAlarms) {
      this.countsAlarms = countsAlarms;
      this.drawLegends();
    }

    const curves = {};
    const outcomes = [];
    for (const [index, [name, title]] of Object.entries(SIDES).entries()) {
      const side = frame.sides[index];
      this.drawSide(name, side);
      this.rings[index].draw(frame, side, countsAlarms, this.selected, this.drawnAt);
      if (action) {
        curves[name] = staircase(side, action.age);
      }
      if (action && words.isDone(side)) {
        outcomes.push(`With ${title}: ${words.result(action, side)}. ${words.exempt(action, side, frame.members)}`);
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
    part("result").classList.toggle("wrong", this.countsAlarms && side.reached.length > 0);
    setText(part("packets"), action && !this.countsAlarms ? words.packets(side) : "");
    // The real agents were measured with all members running, so their time gives way to the members that are not.
    const exempt = action ? words.exempt(action, side, this.frame.members) : "";
    setText(part("remark"), exempt || (real ? words.realAgents(name, real) : ""));
    setText(element(`${name}-view`), words.view(selected, this.frame.members[selected], side));
  }

  drawLoss() {
    setText(element("loss-text"), `${element("loss").value} %`);
  }

  drawLegends() {
    fillLegend(element("symbols"), SYMBOLS);
    const share = this.countsAlarms ? "share that has raised a false alarm (lower is better)" : "share that knows";
    element("progress").ariaLabel = `The ${share}, over time`;
    const curves = Object.entries(SIDES).map(([name, title]) => [`${share}, ${title}`, lineSymbol(CURVES[name])]);
    fillLegend(element("curves"), curves);
  }
}

/** Takes an action from a frame, such as `[500000, "kill-3"]`. */
function parseAction(step, now) {
  if (step === null) {
    return null;
  }
  const [verb, value] = step[1].split("-");
  return { verb, value, age: now - step[0] };
}

/** The share of the members that have reached the goal, from the action until `now`. */
function staircase({ reached, watched }, now) {
  const steps = reached.flatMap(([, time], before) => [before, before + 1].map((count) => [time, count / watched]));
  return [[0, 0], ...steps, [now, watched === 0 ? 1 : reached.length / watched]];
}

function notify(text) {
  setText(element("notice"), text);
}
