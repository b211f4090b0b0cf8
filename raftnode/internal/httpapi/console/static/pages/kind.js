// One kind: how even its members are, now and over time, and its settings and failures.

import { h, patch } from "../dom.js";
import { countPlacements, getRebalancer, labelTexts, labelValue, listKinds, listMembers, membersByName, owned } from "../fleet.js";
import { byName, count, duration, plural, seconds, sentence, times } from "../format.js";
import { isDraining, whyNoShare } from "../memberparts.js";
import { ShareHistory, drawHistory } from "../rollout.js";
import { judge, shareChart } from "../shares.js";
import { FallbackFeed } from "../stale.js";
import { card, empty, facts, href, loading, memberLink, muted, note, userText, verdictLine } from "../widgets.js";
import { balanceCard, requestLoads, requestsCard } from "./balance.js";
import { failuresCard } from "./kinds.js";

/** @import {Context, Page} from "../main.js" */
/** @import {Count, Kind, Member, Status} from "../types.js" */
/** @import {Load} from "../shares.js" */

/** @typedef {Load & {member?: Member}} MemberLoad */
/** @typedef {Awaited<ReturnType<typeof load>>} Data */

const labelsMax = 12;
const drainsNamed = 3;
const internalLabel = /^berth\.(post$|table\.)/;

// The history outlasts a change of the grouping, which opens the page again.
let recorded = { kind: "", history: new ShareHistory() };

/**
 * Shows the kind in the parameter name. The parameter by names a label, and all lists every row.
 * @param {Context} context
 * @returns {Page}
 */
export function openKind({ root, params, signal, status }) {
  const name = params.get("name") ?? "";
  const body = root.appendChild(h("div", { class: "data" }));
  if (recorded.kind !== name) recorded = { kind: name, history: new ShareHistory() };
  const { history } = recorded;
  const feed = new FallbackFeed(async (level) => {
    const data = await load(name, params.get("by") ?? "", level, signal);
    if (data.counts && level !== "stale") history.record(data.loads, Date.now());
    return data;
  }, signal, status);
  /** @type {unknown[]} */
  let drawn = [];
  return {
    sources: [feed],
    render() {
      const changed = feed.value !== drawn[0] || status.value !== drawn[1];
      drawn = [feed.value, status.value];
      if (!feed.value) patch(body, loading(feed));
      else if (changed) patch(body, draw(feed.value, history, status.value, params));
    },
  };
}

/**
 * @param {string} name
 * @param {string} label
 * @param {string} level
 * @param {AbortSignal} signal
 */
async function load(name, label, level, signal) {
  const [{ kinds, read }, { members }, rebalancer] = await Promise.all([listKinds(level, signal), listMembers({ level }, signal), getRebalancer(level, signal)]);
  const kind = kinds.find((k) => k.name === name);
  /** @param {string} dimension */
  const countBy = (dimension) => kind && countPlacements({ kind: name, by: [dimension], level }, signal);
  const [counts, byLabel] = await Promise.all([countBy("member"), label ? countBy(`label:${label}`) : undefined]);

  const current = membersByName(members);
  /** @type {MemberLoad[]} */
  const loads = (counts?.groups ?? []).flatMap((g) => (g.member ? [{ ...g, name: g.member, member: current.get(g.member) }] : []));
  loads.sort((a, b) => byName(a.name, b.name));
  return { kind, counts, loads, byLabel, rebalancer, read };
}

/**
 * @param {Data} data
 * @param {ShareHistory} history
 * @param {Status | undefined} status
 * @param {URLSearchParams} params
 */
function draw({ kind, counts, loads, byLabel, rebalancer }, history, status, params) {
  if (!kind || !counts) return empty("There is no kind ", userText(params.get("name") ?? ""), " that you may see. Letter case matters.");
  const balance = rebalancer?.kinds?.find((b) => b.name === kind.name);
  const byRequests = kind.rebalance && kind.rebalanceBy === "requests";
  const warning = status?.warnings?.find((w) => w.kind === kind.name)?.message;
  const label = params.get("by") ?? "";
  const allRows = params.has("all") ? undefined : linkWith(params, { all: "1" });

  const totals = [plural(counts.count, "placement"), plural(kind.members ?? 0, "live member"), `strategy ${kind.strategy}`];
  const chart = byLabel ? labelChart(kind, byLabel, label, loads, allRows) : memberChart(kind, loads, allRows);
  const shares = card(
    byLabel ? ["Placements by ", userText(label)] : "Placements by member",
    loads.length > 0 ? chart : empty("No member hosts this kind."),
    note("The line marks one share: what each would own if all were even, by weight.", byRequests && " These counts may differ, because the rebalancer evens out requests."),
  );
  return [
    h("div", { class: "title" }, h("h2", {}, userText(kind.name)), muted(totals.join(" · ")), groupLinks(loads, params)),
    warning && h("p", { class: "problem" }, sentence(warning)),
    drainVerdict(loads),
    byRequests && rebalancer && verdict(requestLoads(balance), "requests", "The rebalancer has not measured any requests yet."),
    !byRequests && verdict(loads, "placements", "No member that can get placements has any."),
    byRequests && balance && requestsCard(kind, balance, allRows),
    h("div", { class: "pair" }, shares, history.samples.length > 0 && drawHistory(history, label)),
    h("div", { class: "pair" }, settingsCard(kind), balanceCard(kind, rebalancer, balance)),
    failuresCard(status, (name) => name === kind.name),
  ];
}

/**
 * @param {URLSearchParams} params
 * @param {Record<string, string>} changes
 */
const linkWith = (params, changes) => href("kind", { ...Object.fromEntries(params), ...changes });

/**
 * @param {Load[]} loads
 * @param {string} what they count
 * @param {string} whyNone explains that none has a share
 */
function verdict(loads, what, whyNone) {
  const result = judge(loads);
  if (!result) return verdictLine("plain", "Nothing to compare", whyNone);
  const { word, tone, fullest, emptiest, outside } = result;
  return verdictLine(tone, word, [
    outside > 0 && `${plural(outside, "member")} ${outside === 1 ? "is" : "are"} more than 10% off. `,
    memberLink(fullest.name),
    ` has ${times(fullest.multiple)} its share of the ${what}`,
    ...(emptiest === fullest ? [] : [", and ", memberLink(emptiest.name), ` has ${times(emptiest.multiple)}`]),
    ".",
  ]);
}

/**
 * Names the members that are draining. They have no share, so the other verdict ignores them.
 * @param {MemberLoad[]} loads
 */
function drainVerdict(loads) {
  const draining = loads.filter((l) => isDraining(l.member)).sort((a, b) => b.count - a.count);
  if (draining.length === 0) return null;
  const named = draining.slice(0, drainsNamed).flatMap((l) => [memberLink(l.name), l.count > 0 ? ` still owns ${count(l.count)}. ` : " has nothing left. "]);
  const others = draining.slice(drainsNamed);
  const theirs = others.reduce((sum, l) => sum + l.count, 0);
  const rest = others.length > 0 && `The rest, ${plural(others.length, "member")}, still ${others.length === 1 ? "owns" : "own"} ${count(theirs)}.`;
  return verdictLine(draining[0].count > 0 ? "warn" : "info", "Draining", [...named, rest]);
}

/**
 * Links to the groupings by each label that the kind's members have, except those that berth sets for itself.
 * @param {MemberLoad[]} loads
 * @param {URLSearchParams} params
 */
function groupLinks(loads, params) {
  const chosen = params.get("by") ?? "";
  const names = new Set(loads.flatMap((l) => Object.keys(l.member?.labels ?? {})));
  const labels = [...names].filter((name) => !internalLabel.test(name)).sort(byName).slice(0, labelsMax);
  const choices = [...new Set(["", ...labels, chosen])];
  const links = choices.map((by) => h("a", { id: `by-${by}`, href: linkWith(params, { by }), "aria-current": by === chosen && "true" }, by ? userText(by) : "member"));
  return choices.length > 1 && h("div", { class: "choices", role: "group", "aria-label": "Group by" }, muted("Group by"), links);
}

/**
 * @param {Kind} kind
 * @param {MemberLoad[]} loads
 * @param {string | undefined} allRows
 */
function memberChart(kind, loads, allRows) {
  /** @param {MemberLoad} load */
  function isFull({ member, count: n }) {
    const kindIsFull = n >= (kind.memberCapacity ?? Infinity);
    return kindIsFull || (member !== undefined && owned(member) >= (member.capacity ?? Infinity));
  }
  /** @param {MemberLoad} load */
  function reason({ member }) {
    const lacksLabel = Object.entries(kind.require ?? {}).some(([name, value]) => labelValue(member?.labels, name) !== value);
    return whyNoShare(member) || (lacksLabel && ": lacks a label");
  }
  /** @type {import("../shares.js").Chart<MemberLoad>} */
  const chart = {
    label: "Shares",
    name: ["Member", (l) => [memberLink(l.name), isFull(l) && h("small", {}, "at its capacity")], "who"],
    figures: [
      ["Owns", (l) => count(l.count), "number"],
      ["Weight", (l) => (l.member ? count(l.member.weight) : "–"), "number optional"],
    ],
    whyNoShare: reason,
    allRows,
  };
  const without = loads.filter((l) => l.multiple === undefined && l.count > 0);
  const theirs = without.reduce((sum, l) => sum + l.count, 0);
  return [...shareChart(chart, loads), theirs > 0 && note(`${plural(without.length, "member")} without a share still ${without.length === 1 ? "owns" : "own"} ${count(theirs)}.`)];
}

/**
 * @param {Kind} kind
 * @param {Count} counts
 * @param {string} label
 * @param {MemberLoad[]} members
 * @param {string | undefined} allRows
 */
function labelChart(kind, { groups = [] }, label, members, allRows) {
  /** @type {Map<string, number>} */
  const sizes = new Map();
  for (const { member } of members) {
    const value = labelValue(member?.labels, label);
    sizes.set(value, (sizes.get(value) ?? 0) + 1);
  }
  const loads = groups.map((g) => ({ ...g, name: labelValue(g.labels, label) })).sort((a, b) => byName(a.name, b.name));
  /** @param {string} value */
  const groupLink = (value) => h("a", { href: href("members", { kind: kind.name, name: `${label}=${value}` }) }, userText(value));
  /** @type {import("../shares.js").Chart<Load>} */
  const chart = {
    label: "Shares",
    name: [label, (l) => (l.name ? groupLink(l.name) : muted("none")), "who"],
    figures: [
      ["Owns", (l) => count(l.count), "number"],
      ["Members", (l) => count(sizes.get(l.name)), "number optional"],
    ],
    allRows,
  };
  return shareChart(chart, loads);
}

/** @param {Kind} k */
function settingsCard(k) {
  return card(
    "Settings",
    facts([
      ["Members", h("a", { href: href("members", { kind: k.name }) }, `${count(k.members)} live`)],
      ["Placements", h("a", { href: href("identity", { q: k.name }) }, "List them")],
      ["Strategy", k.strategy],
      ["Attempts", count(k.attempts)],
      ["Settles", k.settle],
      ["Confirms within", k.confirmWithin ? duration(seconds(k.confirmWithin)) : muted("the server's default")],
      ["Required labels", labelTexts(k.require).length > 0 ? userText(labelTexts(k.require).join(" ")) : muted("none")],
      ["Limit per member", k.memberCapacity ? count(k.memberCapacity) : muted("none")],
      ["Members to start", (k.minMembers ?? 0) > 1 && count(k.minMembers)],
    ]),
  );
}
