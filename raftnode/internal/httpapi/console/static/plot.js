// Draws line plots of the recent past.

import { h, svg } from "./dom.js";
import { duration } from "./format.js";
import { historyMs } from "./metrics.js";

const minuteMs = 60_000;

/**
 * Rounds up to 1, 2 or 4 times a power of ten, whose half is also a round number.
 * @param {number} n positive
 */
export function roundUp(n) {
  const power = 10 ** Math.floor(Math.log10(n));
  return power * ([1, 2, 4].find((m) => m * power >= n) ?? 10);
}

/**
 * @typedef {object} Plot
 * @property {string} title
 * @property {string} scope whose values these are
 * @property {[key: string, label: string][]} lines
 * @property {(value: number) => string} format
 * @property {number} least the lowest top of the vertical axis
 */

/**
 * Returns a plot whose legend has the newest value of each line. A missing value is a gap.
 * @param {Plot} plot
 * @param {import("./metrics.js").Point[]} points
 */
export function drawPlot({ title, scope, lines, format, least }, points) {
  const now = points.at(-1)?.time ?? 0;
  const span = Math.min(historyMs, Math.max(1, Math.ceil((now - (points[0]?.time ?? 0)) / minuteMs)) * minuteMs);
  const top = roundUp(Math.max(least, ...points.flatMap((p) => lines.map(([key]) => p.values[key] || 0))));

  const paths = lines.map(([key], i) => {
    let d = "";
    let drawing = false;
    for (const { time, values } of points) {
      const known = Number.isFinite(values[key]);
      const at = `${(100 - (100 * (now - time)) / span).toFixed(2)} ${(100 - (100 * values[key]) / top).toFixed(2)}`;
      if (known) d += drawing ? `L${at}` : `M${at}h0`; // h0 makes a single value a dot
      drawing = known;
    }
    return svg("path", { d, class: `line series${i}` });
  });
  const legend = lines.map(([key, label], i) => {
    const value = points.at(-1)?.values[key] ?? NaN;
    return h("li", {}, h("span", { class: `swatch series${i}` }), label, " ", h("b", {}, Number.isFinite(value) ? format(value) : "–"));
  });
  return h(
    "figure",
    { class: "card plot" },
    h("figcaption", {}, h("h2", {}, title), h("span", { class: "muted" }, scope)),
    h(
      "div",
      { class: "axes", "aria-hidden": "true" },
      h("div", { class: "y" }, [format(top), format(top / 2), "0"].map((label) => h("span", {}, label))),
      svg("svg", { viewBox: "0 0 100 100", preserveAspectRatio: "none" }, svg("path", { d: "M0 0H100M0 50H100M0 100H100", class: "grid" }), paths.reverse()),
      h("div", { class: "x" }, h("span", {}, `${duration(span / 1000)} earlier`), h("span", {}, "latest")),
    ),
    h("ul", { class: "legend" }, legend),
  );
}
