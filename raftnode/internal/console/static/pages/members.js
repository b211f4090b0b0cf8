// The members: their placements by kind, their leases, and the progress of drains.

import { getJSON, query } from "../api.js";
import { h, patch, svg } from "../dom.js";
import { byName, clock, compact, count, duration, plural, seconds } from "../format.js";
import { FallbackFeed } from "../stale.js";
import { address, badge, card, empty, form, href, loading, muted, note, table, userText } from "../widgets.js";

/** @import {Context, Page} from "../main.js" */
/** @import {Member, Read} from "../types.js" */

const pagesMax = 10; // of 1,000 members
const rowsMax = 500;
// Up to this many members, the bars in the table are the whole picture.
const tableOnlyMax = 12;

/**
 * The response at /console/loads. See loads.go.
 * @typedef {object} Loads
 * @property {{kind: string, placements: number}[]} kinds
 * @property {Record<string, number[]>} members
 * @property {Record<string, number>} rest
 */

/** @typedef {{kind: string, className: string, n: number}} Part */
/** @typedef {Member & {parts: Part[], shown: number}} Row */
/** @typedef {{rows: Row[], kinds: Part[], more: boolean, read?: Read}} Data */

/**
 * The start of each drain, by incarnation. The cluster does not record how many placements a member
 * had then, so a drain counts from when this tab first saw it.
 * @type {Map<string, {time: number, owned: number}>}
 */
let drains = new Map();

/** @param {Member} m */
const owned = (m) => (m.settled ?? 0) + (m.pending ?? 0);

/** @param {Member} m */
const isHealthy = (m) => m.state === "LIVE" && !m.cordoned && !m.unhealthyKinds;

/** @type {Map<string, (a: Row, b: Row) => number>} */
const orders = new Map([
  ["", (a, b) => Number(isHealthy(a)) - Number(isHealthy(b))],
  ["name", () => 0],
  ["placements", (a, b) => b.shown - a.shown],
  ["lease", (a, b) => seconds(a.leaseLeft) - seconds(b.leaseLeft)],
]);

/**
 * @param {Context} context
 * @returns {Page}
 */
export function openMembers({ root, params, signal }) {
  /** @type {import("../widgets.js").Field[]} */
  const fields = [
    { name: "name", label: "Name, address or label", hint: "shop-1 or zone=a" },
    { name: "kind", label: "Only this kind", hint: "all kinds" },
    { name: "sort", label: "Order", options: [["", "Needing attention first"], ["name", "Name"], ["placements", "Most placements"], ["lease", "Shortest lease"]] },
  ];
  const body = h("div", { class: "data" });
  root.append(form("members", params, fields, "Filter"), body);
  const feed = new FallbackFeed((level) => load(params.get("kind") ?? "", level, signal), signal);
  /** @type {Data | undefined} */
  let drawn;
  return {
    sources: [feed],
    render() {
      if (!feed.value) patch(body, loading(feed));
      else if (feed.value !== drawn) patch(body, draw((drawn = feed.value), params));
    },
  };
}

/**
 * @param {string} level
 * @param {AbortSignal} signal
 */
async function listMembers(level, signal) {
  const members = [];
  let read;
  let pageToken = "";
  for (let i = 0; i === 0 || (pageToken && i < pagesMax); i++) {
    /** @type {{members?: Member[], nextPageToken?: string, read: Read}} */
    const page = await getJSON(`v1/members${query({ pageSize: 1000, pageToken, level })}`, signal);
    members.push(...(page.members ?? []));
    read ??= page.read; // the first page is the oldest
    pageToken = page.nextPageToken ?? "";
  }
  return { members, more: pageToken !== "", read };
}

/**
 * @param {string} only a kind, or "" for all
 * @param {string} level
 * @param {AbortSignal} signal
 * @returns {Promise<Data>}
 */
async function load(only, level, signal) {
  /** @type {Promise<Loads>} */
  const loadsRequest = getJSON(`console/loads${query({ kind: only })}`, signal);
  const [{ members, more, read }, loads] = await Promise.all([listMembers(level, signal), loadsRequest]);

  // Colors follow the names, so that they stay when one kind overtakes another.
  const kinds = loads.kinds
    .map((k, column) => ({ kind: k.kind, n: k.placements, column }))
    .sort((a, b) => byName(a.kind, b.kind))
    .map((k, i) => ({ ...k, className: `series${i}` }));
  const other = { kind: "other kinds", className: "rest", n: Object.values(loads.rest).reduce((sum, n) => sum + n, 0) };
  const rows = members.map((m) => {
    const parts = [...kinds.map((k) => ({ ...k, n: loads.members[m.incarnation]?.[k.column] ?? 0 })), { ...other, n: loads.rest[m.incarnation] ?? 0 }];
    return { ...m, parts: parts.filter((p) => p.n > 0), shown: parts.reduce((sum, p) => sum + p.n, 0) };
  });

  const leaving = members.filter((m) => m.state === "DRAINING" || m.state === "BLOCKED");
  drains = new Map(
    leaving.map((m) => {
      const start = drains.get(m.incarnation);
      return [m.incarnation, start && start.owned >= owned(m) ? start : { time: Date.now(), owned: owned(m) }];
    }),
  );
  return { rows, kinds: other.n > 0 ? [...kinds, other] : kinds, more, read };
}

/**
 * @param {Data} data
 * @param {URLSearchParams} params
 */
function draw({ rows, kinds, more }, params) {
  if (rows.length === 0) return empty("No member has joined.");
  if (kinds.length === 0 && params.get("kind")) return empty("No member hosts a kind ", userText(params.get("kind") ?? ""), " that you may see. Letter case matters.");
  const text = (params.get("name") ?? "").toLowerCase();
  const order = orders.get(params.get("sort") ?? "");
  const matching = rows
    .filter((m) => [m.name, m.address ?? "", ...labels(m)].some((s) => s.toLowerCase().includes(text)))
    .sort((a, b) => Number(b.name === params.get("name")) - Number(a.name === params.get("name")) || order?.(a, b) || byName(a.name, b.name));
  if (matching.length === 0) return empty(`None of ${plural(rows.length, "member")} matches `, userText(params.get("name") ?? ""), ".");

  const shown = matching.slice(0, rowsMax);
  const most = Math.max(1, ...shown.map((m) => m.shown));
  const longest = Math.max(1, ...rows.map((m) => seconds(m.leaseLeft)));
  /** @type {import("../widgets.js").Column<Row>[]} */
  const columns = [
    ["Member", nameCell, "member"],
    ["State", (m) => [badge(m.state), m.cordoned ? [" ", badge("cordoned")] : null, unhealthyMark(m), drainProgress(m)], "state"],
    ["By kind", (m) => bar(m, most), "grow"],
    ["Placements", countCell, "number"],
    ["Lease, at most", (m) => (m.leaseLeft ? leaseCell(seconds(m.leaseLeft), longest) : "–"), "number"],
  ];
  const legend = kinds.map((k) => {
    const label = k.className === "rest" ? k.kind : h("a", { href: href("members", { ...Object.fromEntries(params), kind: k.kind }) }, userText(k.kind));
    return h("li", {}, h("span", { class: `swatch ${k.className}` }), label, " ", h("b", {}, count(k.n)));
  });
  return card(
    matching.length < rows.length ? `${count(matching.length)} of ${plural(rows.length, "member")}` : plural(rows.length, "member"),
    h("ul", { class: "legend", "aria-label": "Placements of each kind in the cluster" }, legend),
    shown.length > tableOnlyMax && skyline(shown, most),
    table("Members", columns, shown),
    matching.length > rowsMax && note(`These are the first ${rowsMax}. Filter to see the others.`),
    more && note(`The console reads only the first ${count(rows.length)} members by name. berth member list shows all.`),
  );
}

/** @param {Member} m */
const labels = (m) => Object.entries(m.labels ?? {}).map(([key, value]) => `${key}=${value}`);

/** @param {Row} m */
const describe = (m) => `${m.name}: ${m.parts.map((p) => `${count(p.n)} ${p.kind}`).join(", ") || "no placements"}`;

/** @param {Member} m */
function nameCell(m) {
  return [
    h("a", { href: href("identity", { member: m.name }), title: "List its placements" }, userText(m.name)),
    h("small", {}, address(m.address), labels(m).map((s) => [" ", userText(s)])),
  ];
}

/** @param {Row} m */
function countCell({ shown, pending = 0, capacity = 0 }) {
  return [count(shown), pending > 0 && h("small", {}, `${count(pending)} pending`), capacity > 0 && h("small", {}, `limit ${count(capacity)}`)];
}

/**
 * @param {number} left seconds
 * @param {number} longest
 */
function leaseCell(left, longest) {
  return [h("meter", { max: longest, value: left, "aria-hidden": "true" }), h("span", { class: "lease" }, duration(left))];
}

/**
 * @param {Row} m
 * @param {number} most
 */
function bar(m, most) {
  const parts = stack(m, (at, n) => ({ x: at, width: n, height: 1 }));
  return svg("svg", { class: "bar", viewBox: `0 0 ${most} 1`, preserveAspectRatio: "none", role: "img" }, svg("title", {}, describe(m)), parts);
}

/**
 * Returns a rectangle for each kind of a member, one after the other.
 * @param {Row} m
 * @param {(at: number, n: number) => import("../dom.js").Attributes} position
 */
function stack(m, position) {
  let end = 0;
  return m.parts.map((p) => svg("rect", { class: p.className, ...position((end += p.n) - p.n, p.n) }));
}

/**
 * Draws all members side by side, in the order of the table.
 * @param {Row[]} rows
 * @param {number} most
 */
function skyline(rows, most) {
  const members = rows.map((m, i) => svg("g", {}, svg("title", {}, describe(m)), stack(m, (at, n) => ({ x: i + 0.1, width: 0.8, y: most - at - n, height: n }))));
  return h(
    "div",
    { class: "axes skyline", "aria-hidden": "true" },
    h("div", { class: "y" }, h("span", {}, compact(most)), h("span", {}, "0")),
    svg("svg", { viewBox: `0 0 ${rows.length} ${most}`, preserveAspectRatio: "none" }, members),
    h("div", { class: "x" }, userText(rows[0].name), userText(rows.at(-1)?.name)),
  );
}

/** @param {Member} m */
function unhealthyMark({ unhealthyKinds: kinds }) {
  return kinds && [" ", badge("unhealthy"), h("small", {}, `fails to activate ${kinds.length > 3 ? plural(kinds.length, "kind") : kinds.join(", ")}`)];
}

/** @param {Member} m */
function drainProgress(m) {
  const start = drains.get(m.incarnation);
  if (!start) return null;
  const left = owned(m);
  if (left === 0) return h("small", {}, "drained: nothing left");
  const released = start.owned - left;
  const rate = released / ((Date.now() - start.time) / 1000);
  return [
    h("progress", { max: start.owned, value: released, "aria-label": `Drain of ${m.name}` }),
    h("small", {}, `${count(released)} of ${count(start.owned)} released since ${clock(start.time)}`),
    h("small", {}, released > 0 && `about ${duration(Math.ceil(left / rate))} left`, m.drainRate ? muted(` (limit ${count(m.drainRate)}/s)`) : null),
  ];
}
