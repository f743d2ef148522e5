// Draws the share of the members that know something, over a logarithmic axis of time from 0.1 ms to 100 s.

import { Pen } from "./pen.js";

export const CURVES = {
  serf: { colour: "serf", width: 2.5, dashes: [7, 4] },
  native: { colour: "native", width: 2.5 },
  formula: { colour: "fg", width: 1.5, dashes: [2, 3] },
};

const TICKS = ["0.1 ms", "1 ms", "10 ms", "0.1 s", "1 s", "10 s", "100 s"];
const FIRST_TICK = 100;
const MARGIN = { left: 48, right: 20, top: 8, bottom: 22 };

/** `curves` has a list of `[microseconds, share]` for some of the names in `CURVES`. */
export function drawChart(canvas, curves) {
  const pen = new Pen(canvas);
  const width = pen.width - MARGIN.left - MARGIN.right;
  const height = pen.height - MARGIN.top - MARGIN.bottom;
  const decades = TICKS.length - 1;
  const place = (decade, share) => [MARGIN.left + (width * decade) / decades, MARGIN.top + height * (1 - share)];
  const decadeOf = (time) => Math.min(decades, Math.log10(Math.max(1, time / FIRST_TICK)));

  for (const [decade, label] of TICKS.entries()) {
    pen.line([place(decade, 0), place(decade, 1)], { colour: "grid" });
    pen.text(label, [place(decade, 0)[0], pen.height - 8]);
  }
  for (const share of [0, 0.5, 1]) {
    pen.line([place(0, share), place(decades, share)], { colour: "grid" });
    pen.text(`${share * 100} %`, [MARGIN.left - 6, place(0, share)[1]], { align: "right" });
  }
  for (const [name, points] of Object.entries(curves)) {
    const places = points.map(([time, share]) => place(decadeOf(time), share));
    pen.line(places, CURVES[name]);
  }
}
