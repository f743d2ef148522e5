// The convergence chart. A worker measures it, because a large cluster takes many seconds.

import { CURVES, drawChart } from "./chart.js";
import { element, setText } from "./page.js";
import { fillLegend, lineSymbol } from "./pen.js";
import { connect } from "./simulator.js";
import { duration, realAgents } from "./words.js";

/** The worker's program. It gets this function as text, together with `connect`. */
function serve(connectToModule) {
  self.onmessage = async ({ data: { module, inputs } }) => {
    try {
      const ask = await connectToModule(module);
      let report = ask({ study: inputs });
      self.postMessage(report);
      while (report.measured < report.clusters) {
        report = ask("measure");
        self.postMessage(report);
      }
    } catch (error) {
      self.postMessage({ error: error.message });
    }
  };
}

export class Convergence {
  /** `real` has the times that real agents need for an event. */
  constructor(module, real) {
    this.module = module;
    const comparison = `${realAgents("serf", real.serf)}, and swim's need ${real.native}`;
    element("comparison").textContent =
      `In this chart, members handle packets in no time. To reach all, ${comparison}.`;
    // A page that was opened as a file cannot start a worker from another file.
    this.program = URL.createObjectURL(new Blob([`(${serve})(${connect})`], { type: "text/javascript" }));
    element("inputs").onsubmit = (event) => {
      event.preventDefault();
      this.start();
    };
    element("cancel").onclick = () => {
      this.stop("Cancelled. The curves show what was measured until then.");
      element("inputs").querySelector("[type=submit]").focus();
    };
    new ResizeObserver(() => this.draw()).observe(element("spread"));

    // Most visitors come for the live clusters, which should have the processor first.
    const visibility = new IntersectionObserver((entries) => {
      if (entries.some((entry) => entry.isIntersecting)) {
        visibility.disconnect();
        if (!this.worker) {
          this.start();
        }
      }
    });
    visibility.observe(element("convergence"));
  }

  start() {
    const fields = [...new FormData(element("inputs"))];
    const inputs = Object.fromEntries(fields.map(([name, value]) => [name, Number(value)]));
    this.stop("Measuring…");
    this.report = undefined;
    this.draw();
    element("cancel").disabled = false;
    this.worker = new Worker(this.program);
    this.worker.onmessage = ({ data }) => this.receive(data);
    this.worker.postMessage({ module: this.module, inputs });
  }

  receive(report) {
    if (report.error) {
      this.stop(`This cannot be measured: ${report.error}.`);
      return;
    }
    this.report = report;
    if (report.measured === report.clusters) {
      this.stop("Measured.");
    } else {
      setText(element("status"), `Measuring cluster ${report.measured + 1} of ${report.clusters}…`);
    }
    this.draw();
  }

  stop(status) {
    if (this.worker) {
      this.worker.onmessage = null;
      this.worker.terminate();
    }
    element("cancel").disabled = true;
    element("status").textContent = status;
  }

  draw() {
    const { report } = this;
    element("measured").value = report?.progress ?? 0;
    const curves = report ? { formula: report.formula, serf: report.gossip, native: report.native } : {};
    const shown = Object.entries(curves).filter(([, curve]) => curve.points.length > 0);
    drawChart(element("spread"), Object.fromEntries(shown.map(([name, curve]) => [name, curve.points])));
    const findings = shown.map(([name, curve]) => [finding(name, curve), lineSymbol(CURVES[name])]);
    fillLegend(element("findings"), findings);
  }
}

const TITLES = {
  formula: "The formula from Serf's site",
  serf: "Gossip alone, without Serf's periodic repair, which would reach the rest later",
  native: "The native protocol, with its retransmissions and repair",
};

function finding(name, { most, cut_short: cutShort, events, complete }) {
  const time = most === null ? "it does not reach 99 %" : `99 % after ${duration(most)}`;
  const end = cutShort === null ? "100 s" : `${duration(cutShort)}, when the simulation reached its limit of packets`;
  const span = name === "native" ? `, for up to ${end}` : "";
  const completeness = events > 0 ? `; ${complete} of ${events} events reached all live members` : "";
  return `${TITLES[name]}${span}: ${time}${completeness}.`;
}
