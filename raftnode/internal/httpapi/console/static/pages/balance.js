// The rebalancer's view of one kind, for that kind's page.

import { h } from "../dom.js";
import { compact, count, plural } from "../format.js";
import { shareChart } from "../shares.js";
import { badge, card, empty, identityLink, memberLink, missing, muted, note, table } from "../widgets.js";

/** @import {Balance, Kind, Rebalancer} from "../types.js" */
/** @import {Load} from "../shares.js" */
/** @import {Column} from "../widgets.js" */

/** @param {number | undefined} rate */
const perSecond = (rate) => (rate === undefined ? "–" : `${compact(rate)}/s`);

/**
 * Returns the members' rates of requests as loads, with shares by weight. The rebalancer's own shares
 * would hide a busy key, because it gives that key's member whatever it serves.
 * @param {Balance | undefined} balance
 * @returns {(Load & {rate?: number})[]}
 */
export function requestLoads(balance) {
  const perWeight = balance ? ratePerWeight(balance) : 0;
  return (balance?.members ?? []).map(({ name, weight = 0, requestRate: rate }) => {
    const share = rate === undefined ? 0 : weight * perWeight;
    if (rate === undefined || !share) return { name, rate, count: rate ?? 0 };
    return { name, rate, count: rate, share, multiple: rate / share };
  });
}

/**
 * Returns the requests per second that one unit of weight would serve if the members were even.
 * @param {Balance} balance
 */
function ratePerWeight({ members = [], memberCount = 0 }) {
  if (members.length < memberCount) {
    // The list has only the members that are furthest off, so their mean is not that of the fleet.
    const shares = members.map((m) => (m.requestShare ?? 0) / (m.weight ?? 1)).sort((a, b) => a - b);
    return shares[Math.floor(shares.length / 2)] ?? 0;
  }
  const measured = members.filter((m) => m.requestRate !== undefined);
  const total = measured.reduce((sum, m) => sum + (m.requestRate ?? 0), 0);
  return total / measured.reduce((sum, m) => sum + (m.weight ?? 0), 0);
}

/**
 * Shows what the rebalancer does. Its state EVEN means only that it has nothing to move.
 * @param {Balance | undefined} balance
 */
export const balanceBadge = (balance) => badge(balance?.state === "EVEN" ? "idle" : balance?.state);

/**
 * Shows the rates and the busy keys of a kind that is rebalanced by requests.
 * @param {Kind} kind
 * @param {Balance} balance
 * @param {string | undefined} allRows
 */
export function requestsCard(kind, balance, allRows) {
  const loads = requestLoads(balance);
  /** @type {import("../shares.js").Chart<(typeof loads)[number]>} */
  const chart = {
    label: "Requests",
    name: ["Member", (l) => memberLink(l.name), "who"],
    figures: [
      ["Serves", (l) => perSecond(l.rate), "number"],
      ["Its share", (l) => perSecond(l.share), "number optional"],
    ],
    whyNoShare: () => " yet",
    allRows,
  };
  /** @type {Column<NonNullable<Balance["busyKeys"]>[number]>[]} */
  const columns = [
    ["Identity", ({ key }) => (key ? identityLink({ kind: kind.name, key }) : muted("a secret key"))],
    ["Member", (k) => memberLink(k.member)],
    ["Requests", (k) => perSecond(k.requestRate ?? 0), "number"],
  ];
  const { busyKeys, notReporting, memberCount = 0 } = balance;
  const measured = loads.some((l) => l.multiple !== undefined);
  const rates = card(
    "Requests by member",
    measured ? shareChart(chart, loads) : empty("No requests are measured yet."),
    measured && memberCount > loads.length && note(`These are the ${loads.length} of ${count(memberCount)} members that are furthest from their share.`),
    notReporting && note("These members report no requests:", notReporting.map((name) => [" ", memberLink(name)])),
  );
  const keys = card(
    "Busy keys",
    busyKeys ? table("Busy keys", columns, busyKeys, "compact") : empty("The rebalancer has found none."),
    note("A busy key fills a member by itself, so moving it would not help."),
  );
  return h("div", { class: "pair" }, rates, keys);
}

/**
 * @param {Kind} kind
 * @param {Rebalancer | undefined} rebalancer
 * @param {Balance | undefined} balance
 */
export function balanceCard(kind, rebalancer, balance) {
  if (!kind.rebalance) return card("Rebalancer", empty("It does not move this kind."));
  if (!rebalancer) return card("Rebalancer", missing("The rebalancer's figures", "a leader"));
  /** @type {Column<NonNullable<Balance["members"]>[number]>[]} */
  const columns = [
    ["Member", (m) => memberLink(m.name)],
    ["Load", (m) => (m.load === undefined ? "–" : compact(m.load)), "number"],
    ["Owns", (m) => count(m.owned), "number"],
    ["Should own", (m) => count(m.share), "number"],
  ];
  // Without load figures, the table would repeat the chart of the shares.
  const members = balance?.members ?? [];
  const usesLoads = kind.rebalanceBy !== "requests" && members.some((m) => m.load !== undefined);
  return card(
    ["Rebalancer ", balanceBadge(balance)],
    note(`${count(balance?.uneven)} of ${plural(balance?.memberCount ?? 0, "member")} outside its tolerance.`, balance?.waitsFor && ` Waiting for: ${balance.waitsFor}.`),
    usesLoads && [note("It adjusts the shares by the members' load figures:"), table("Load figures", columns, members, "compact")],
  );
}
