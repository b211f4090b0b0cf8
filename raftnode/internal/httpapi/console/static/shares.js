// Judges and draws loads as multiples of their shares. In each drawing, a line marks one share.

import { h, svg } from "./dom.js";
import { times } from "./format.js";
import { muted, note, table, userText } from "./widgets.js";

/** @import {Content} from "./dom.js" */
/** @import {Column} from "./widgets.js" */

/**
 * What a member or a group of members has, and should have.
 * @typedef {object} Load
 * @property {string} name
 * @property {number} count identities, or requests per second
 * @property {number} [share]
 * @property {number} [multiple] unset if there is no share, as for a draining member
 */

// A load is even up to this far from its share, and far off beyond the second fraction.
const evenWithin = 0.1;
const farBeyond = 0.25;
// Up to this many loads, each has a row. More are drawn as columns, above the rows of the extremes.
const rowsMax = 16;
const extremesShown = 3;

/**
 * Returns the fraction by which a load is above or below its share. A difference of one or less
 * counts as none, because 10 identities cannot be more even on 4 members than 3, 3, 2 and 2.
 * @param {Load} load
 */
function deviation({ count, share, multiple }) {
  if (share === undefined || multiple === undefined || Math.abs(count - share) <= 1) return 0;
  return Math.round((multiple - 1) * 1000) / 1000; // so that 1.1 is not above 1 + 0.1
}

/** @param {Load} load */
function sideOf(load) {
  if (Math.abs(deviation(load)) <= evenWithin) return "within";
  return deviation(load) > 0 ? "above" : "below";
}

/**
 * Returns the loads that have a share, the fullest first.
 * @template {Load} L
 * @param {L[]} loads
 */
export const fullestFirst = (loads) => loads.filter((l) => l.multiple !== undefined).sort((a, b) => (b.multiple ?? 0) - (a.multiple ?? 0));

/**
 * Judges how even some loads are. It returns nothing if none has a share.
 * @template {Load} L
 * @param {L[]} loads
 */
export function judge(loads) {
  const ranked = fullestFirst(loads);
  if (ranked.length === 0) return undefined;
  const worst = ranked.reduce((most, l) => Math.max(most, Math.abs(deviation(l))), 0);
  const figures = { fullest: ranked[0], emptiest: ranked[ranked.length - 1], outside: ranked.filter((l) => sideOf(l) !== "within").length, of: ranked.length };
  if (worst <= evenWithin) return { word: "Even", tone: "good", ...figures };
  if (worst <= farBeyond) return { word: "Nearly even", tone: "info", ...figures };
  return { word: "Uneven", tone: "warn", ...figures };
}

/**
 * Returns the end of an axis that has room for all multiples, and for the line at 1.
 * @param {(number | undefined)[]} multiples
 */
export const axisEnd = (multiples) => multiples.reduce((/** @type {number} */ end, m) => Math.max(end, Math.ceil((m ?? 0) * 2) / 2), 1.5);

/**
 * Returns a bar with its multiple.
 * @param {Load} load
 * @param {number} end of the axis
 */
export function shareBar(load, end) {
  /** @param {number} multiple */
  const at = (multiple) => `${((100 * multiple) / end).toFixed(2)}%`;
  const drawing = svg(
    "svg",
    { "aria-hidden": "true" },
    svg("rect", { class: "track", width: "100%", height: "100%", rx: 3 }),
    svg("rect", { class: sideOf(load), width: at(load.multiple ?? 0), height: "100%", rx: 3 }),
    svg("line", { class: "one", x1: at(1), x2: at(1), y1: "-30%", y2: "130%" }),
  );
  return h("span", { class: "share" }, drawing, h("span", { class: `multiple ${sideOf(load)}` }, times(load.multiple)));
}

/**
 * Returns the labels of a vertical axis of multiples.
 * @param {number} end
 */
export function multipleAxis(end) {
  /** @param {number} multiple */
  const label = (multiple) => svg("text", { x: "100%", y: `${100 - (100 * multiple) / end}%`, class: multiple === 1 && "strong" }, `${multiple}×`);
  const zeroHasRoom = end <= 8;
  return svg("svg", { class: "ticks" }, label(end), label(1), zeroHasRoom && label(0));
}

/**
 * Draws loads side by side, the fullest first.
 * @param {Load[]} loads
 */
export function shareColumns(loads) {
  const ranked = fullestFirst(loads);
  if (ranked.length === 0) return null;
  const end = axisEnd([ranked[0].multiple]);
  const width = ranked.length > 250 ? 1 : 0.8; // narrower gaps would only make the color pale
  const columns = ranked.map((load, i) => {
    const height = Math.max(load.multiple ?? 0, end / 100); // an empty member is still visible
    const title = svg("title", {}, `${load.name}: ${times(load.multiple)}`);
    return svg("rect", { class: sideOf(load), x: i + (1 - width) / 2, width, y: end - height, height }, title);
  });
  const line = svg("path", { class: "one", d: `M0 ${end - 1}H${ranked.length}` });
  return h(
    "div",
    { class: "axes skyline", "aria-hidden": "true" },
    multipleAxis(end),
    svg("svg", { viewBox: `0 0 ${ranked.length} ${end}`, preserveAspectRatio: "none", "shape-rendering": width === 1 && "crispEdges" }, columns, line),
    h("div", { class: "x" }, h("span", {}, "fullest: ", userText(ranked[0].name)), h("span", {}, "emptiest: ", userText(ranked.at(-1)?.name))),
  );
}

/**
 * @template {Load} L
 * @typedef {object} Chart
 * @property {string} label
 * @property {Column<L>} name the first column
 * @property {Column<L>[]} figures the columns after the bar
 * @property {(load: L) => Content} [whyNoShare]
 * @property {string} [allRows] the address of the page with all rows. Without it, the chart has them all.
 */

/**
 * Returns a bar for each load.
 * @template {Load} L
 * @param {Chart<L>} chart
 * @param {L[]} loads
 */
export function shareChart({ label, name, figures, whyNoShare, allRows }, loads) {
  const end = axisEnd(loads.map((l) => l.multiple));
  /** @type {Column<L>} */
  const bar = ["Of its share", (l) => (l.multiple === undefined ? muted("no share", whyNoShare?.(l)) : shareBar(l, end)), "bars"];
  /** @param {L[]} rows */
  const rowsOf = (rows) => table(label, [name, bar, ...figures], rows, "compact");
  if (loads.length <= rowsMax) return [rowsOf(loads)];
  if (!allRows) return [shareColumns(loads), rowsOf(loads)];
  const extremes = fullestFirst(loads).filter((_, i, all) => i < extremesShown || i >= all.length - extremesShown);
  const link = h("a", { href: allRows }, "List all.");
  if (extremes.length === 0) return [rowsOf(loads.slice(0, rowsMax)), note(`These are the first ${rowsMax}. `, link)];
  // The columns have no place for a load without a share, such as that of a draining member.
  const shareless = loads.filter((l) => l.multiple === undefined).sort((a, b) => b.count - a.count).slice(0, extremesShown);
  const which = shareless.length > 0 ? "the fullest, the emptiest, and the largest without a share" : "the fullest and the emptiest";
  return [shareColumns(loads), rowsOf([...extremes, ...shareless]), note(`These are ${which}. `, link)];
}
