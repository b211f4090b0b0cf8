// Records the members' shares of a kind while its page is open, and plots them.

import { h, svg } from "./dom.js";
import { pollMs } from "./feed.js";
import { labelValue } from "./fleet.js";
import { byName, clock, count, plural } from "./format.js";
import { axisEnd, multipleAxis } from "./shares.js";
import { card, note, userText } from "./widgets.js";

/** @import {Member} from "./types.js" */

// A full history drops every second sample, so it always goes back to its start.
const samplesMax = 240;
// More lines cannot be told apart, so each group then becomes a band.
const linesMax = 60;
// The style sheet has a color and a dash pattern for this many groups.
const groupsMax = 4;
const spanMinMs = 30_000;

/** @typedef {{labels: Member["labels"], isNew: boolean}} Line one incarnation */
/** @typedef {{time: number, multiples: Map<Line, number>, afterGap: boolean}} Sample */
/** @typedef {{name: string, lines: Line[]}} Group */

/** The multiples of one kind's members over time. */
export class ShareHistory {
  /** @type {Sample[]} */
  samples = [];
  /** @type {Map<string, Line>} by incarnation */
  #lines = new Map();
  #spacingMs = 0;

  /**
   * @param {{member?: Member, multiple?: number}[]} loads
   * @param {number} time
   */
  record(loads, time) {
    const previous = this.samples.at(-1);
    /** @type {Sample} */
    const sample = { time, multiples: new Map(), afterGap: !previous || time - previous.time > 8 * pollMs }; // a hidden tab does not poll
    const lines = new Map();
    for (const { member, multiple } of loads) {
      if (!member) continue;
      const line = this.#lines.get(member.incarnation) ?? { labels: member.labels, isNew: previous !== undefined };
      lines.set(member.incarnation, line);
      if (multiple !== undefined) sample.multiples.set(line, multiple);
    }
    this.#lines = lines;

    // The newest sample is always shown, but stays only if it is far enough from the one before it.
    const earlier = this.samples.at(-2);
    if (previous && earlier && !previous.afterGap && previous.time - earlier.time < this.#spacingMs) this.samples.pop();
    this.samples.push(sample);
    if (this.samples.length > samplesMax) this.#thin();
  }

  #thin() {
    const all = this.samples; // an odd number, so the first and the last stay
    this.samples = all.flatMap((s, i) => (i % 2 === 0 ? [{ ...s, afterGap: s.afterGap || all[i - 1].afterGap }] : []));
    this.#spacingMs = 2 * (this.#spacingMs || pollMs);
  }
}

/**
 * Groups the lines by a label, or without one into old and new members.
 * @param {Line[]} lines
 * @param {string} label
 * @returns {Group[]}
 */
function groupLines(lines, label) {
  if (!label) {
    return [
      { name: "here at the start", lines: lines.filter((l) => !l.isNew) },
      { name: "joined since", lines: lines.filter((l) => l.isNew) },
    ];
  }
  /** @param {Line} line */
  const nameOf = (line) => labelValue(line.labels, label) || `no ${label}`;
  const names = [...new Set(lines.map(nameOf))].sort(byName);
  const shown = names.length > groupsMax ? names.slice(0, groupsMax - 1) : names;
  const groups = shown.map((name) => ({ name, lines: lines.filter((l) => nameOf(l) === name) }));
  if (shown.length < names.length) groups.push({ name: "others", lines: lines.filter((l) => !shown.includes(nameOf(l))) });
  return groups;
}

/**
 * Splits a series into the stretches in which it has values.
 * @param {Sample[]} samples
 * @param {Line[]} lines
 * @returns {{time: number, low: number, mean: number, high: number}[][]}
 */
function stretches(samples, lines) {
  /** @type {ReturnType<typeof stretches>} */
  const found = [];
  let open = false;
  for (const { time, multiples, afterGap } of samples) {
    const values = lines.flatMap((l) => multiples.get(l) ?? []);
    if (values.length > 0) {
      if (!open || afterGap) found.push([]);
      const mean = values.reduce((sum, v) => sum + v) / values.length;
      found.at(-1)?.push({ time, low: Math.min(...values), mean, high: Math.max(...values) });
    }
    open = values.length > 0;
  }
  return found;
}

/**
 * Returns the plot of a history.
 * @param {ShareHistory} history
 * @param {string} label by which the members are grouped, or ""
 */
export function drawHistory({ samples }, label) {
  const [first, last] = [samples[0], samples[samples.length - 1]];
  const lines = [...new Set(samples.flatMap((s) => [...s.multiples.keys()]))];
  const groups = groupLines(lines, label);
  const banded = lines.length > linesMax;
  const end = axisEnd(samples.flatMap((s) => [...s.multiples.values()]));
  const span = Math.max(spanMinMs, last.time - first.time);
  /** @type {(time: number, multiple: number) => string} */
  const at = (time, multiple) => `${((100 * (time - first.time)) / span).toFixed(2)} ${(100 - (100 * multiple) / end).toFixed(2)}`;

  const drawn = groups.map((group, i) => {
    const parts = banded ? stretches(samples, group.lines) : group.lines.flatMap((line) => stretches(samples, [line]));
    const means = parts.map((part) => `M${part.map((p) => at(p.time, p.mean)).join("L")}h0`); // h0 makes a single value a dot
    const bands = parts.map((part) => `M${[...part.map((p) => at(p.time, p.high)), ...part.map((p) => at(p.time, p.low)).reverse()].join("L")}Z`);
    return svg("g", { class: `group${i}` }, banded && svg("path", { class: "band", d: bands.join("") }), svg("path", { class: "line", d: means.join("") }));
  });
  const legend = groups.map((group, i) => {
    const sample = svg("svg", { class: `sample group${i}`, "aria-hidden": "true" }, svg("path", { class: "line", d: "M1 5H25" }));
    const present = group.lines.filter((l) => last.multiples.has(l)).length;
    return h("li", {}, sample, label ? userText(group.name) : group.name, " ", h("b", {}, count(present)));
  });
  const frame = [svg("path", { class: "grid", d: "M0 0H100M0 100H100" }), svg("path", { class: "one", d: `M0 ${100 - 100 / end}H100` })];
  return card(
    "Shares over time",
    h(
      "div",
      { class: "axes history", role: "img", "aria-label": `The shares of ${plural(lines.length, "member")} since ${clock(first.time)}` },
      multipleAxis(end),
      svg("svg", { viewBox: "0 0 100 100", preserveAspectRatio: "none" }, frame, drawn),
      h("div", { class: "x" }, h("span", {}, clock(first.time)), h("span", {}, clock(first.time + span))),
    ),
    h("ul", { class: "legend", "aria-label": "Members that have a share now" }, legend),
    note(banded ? "A band spans a group from its emptiest member to its fullest." : "Each line is a member.", " The plot counts placements, and grows while this page is visible."),
  );
}
