// The list of kinds: their sizes, how even they are, their failed requests, and the rebalancer.

import { h, patch } from "../dom.js";
import { countPlacements, getRebalancer, labelTexts, listKinds } from "../fleet.js";
import { count, duration, plural, seconds } from "../format.js";
import { axisEnd, judge, shareBar } from "../shares.js";
import { FallbackFeed } from "../stale.js";
import { badge, card, empty, facts, form, href, kindLink, loading, memberLink, missing, muted, note, table, userText } from "../widgets.js";
import { balanceBadge, requestLoads } from "./balance.js";

/** @import {Context, Page} from "../main.js" */
/** @import {Failures, Kind, Rebalancer, Status} from "../types.js" */
/** @import {Load} from "../shares.js" */
/** @import {Column} from "../widgets.js" */

const rowsMax = 200;
// A count by kind and member has a group of about 80 bytes for each pair. More are too many to poll.
const pairsMax = 20_000;

/**
 * Lists the kinds that match the parameter name. If it is exactly a kind, opens that kind's page.
 * @param {Context} context
 * @returns {Page}
 */
export function openKinds({ root, params, signal, status }) {
  const name = params.get("name") ?? "";
  const body = h("div", { class: "data" });
  root.append(form("kinds", params, [{ name: "name", label: "Kind", hint: "its name, or a part of it" }], "Show"), body);
  const feed = new FallbackFeed((level) => load(level, signal), signal, status);
  return {
    sources: [feed],
    render() {
      if (feed.value?.kinds.some((k) => k.name === name)) location.replace(href("kind", { name }));
      else patch(body, feed.value ? draw(feed.value, status.value, name) : loading(feed));
    },
  };
}

/**
 * @param {string} level
 * @param {AbortSignal} signal
 */
async function load(level, signal) {
  const [{ kinds, more, read }, rebalancer] = await Promise.all([listKinds(level, signal), getRebalancer(level, signal)]);
  const byMember = kinds.reduce((pairs, k) => pairs + (k.members ?? 0), 0) <= pairsMax;
  const counts = await countPlacements({ by: byMember ? ["kind", "member"] : ["kind"], level }, signal);
  /** @type {Map<string | undefined, Load[]>} */
  const loads = new Map(kinds.map((k) => [k.name, []]));
  for (const g of counts.groups ?? []) loads.get(g.kind)?.push({ ...g, name: g.member ?? "" });

  const rows = kinds.map((kind) => {
    const own = loads.get(kind.name) ?? [];
    const balance = rebalancer?.kinds?.find((b) => b.name === kind.name);
    const ofRequests = kind.rebalanceBy === "requests" ? judge(requestLoads(balance)) : undefined;
    const placements = own.reduce((sum, l) => sum + l.count, 0);
    const shareless = own.filter((l) => l.name && l.multiple === undefined).reduce((sum, l) => sum + l.count, 0);
    return { ...kind, placements, shareless, balance, byRequests: ofRequests !== undefined, spread: ofRequests ?? judge(own) };
  });
  return { kinds: rows, more, byMember, rebalancer, read };
}

/**
 * @param {Awaited<ReturnType<typeof load>>} data
 * @param {Status | undefined} status
 * @param {string} text a part of the names to show
 */
function draw({ kinds, more, byMember, rebalancer }, status, text) {
  /** @param {Kind} k */
  const isFailing = (k) => status?.warnings?.some((w) => w.kind === k.name) ?? false;
  /** @param {Kind} k */
  const failed = (k) => (status?.failures ?? []).filter((f) => f.kind === k.name).reduce((sum, f) => sum + Number(f.count), 0);
  /** @param {string} kind */
  const matches = (kind) => kind.toLowerCase().includes(text.toLowerCase());
  const matching = kinds.filter((k) => matches(k.name)).sort((a, b) => Number(isFailing(b)) - Number(isFailing(a)));
  const shown = matching.slice(0, rowsMax);
  const end = axisEnd(shown.map((k) => k.spread?.fullest.multiple));

  /** @type {Column<(typeof kinds)[number]>[]} */
  const columns = [
    ["Kind", (k) => [kindLink(k.name), isFailing(k) && [" ", badge("failing")]], "subject"],
    ["Placements", (k) => [count(k.placements), k.shareless > 0 && h("small", {}, `${count(k.shareless)} on members without a share`)], "number"],
    ["Live members", (k) => count(k.members), "number"],
    ["Spread", (k) => (k.spread ? [h("span", { class: `badge ${k.spread.tone}` }, k.spread.word.toLowerCase()), k.byRequests && h("small", {}, "of requests")] : "–")],
    ["Fullest member", ({ spread }) => (spread ? [memberLink(spread.fullest.name), shareBar(spread.fullest, end)] : "–"), "text fullest"],
    ["Failed in 5 min", (k) => (status ? count(failed(k)) : "–"), "number"],
    ["Strategy", (k) => [k.strategy, h("small", {}, h("bdi", {}, constraints(k).join(", ")))]],
    ["Rebalancer", (k) => (k.rebalance ? balanceBadge(k.balance) : muted("off"))],
  ];
  return [
    card(
      matching.length < kinds.length ? `${count(matching.length)} of ${plural(kinds.length, "kind")}` : plural(kinds.length, "kind"),
      matching.length > 0 ? table("Kinds", columns, shown) : empty(text ? "No kind matches." : "No member has hosted a kind yet."),
      matching.length > rowsMax && note(`These are the first ${rowsMax}. Filter to see the others.`),
      more && note(`The console reads only the first ${count(kinds.length)} kinds by name. berth kind list shows all.`),
      !byMember && note("The fleet is too large to compare the members of all kinds here. Each kind's page compares its own."),
    ),
    failuresCard(status, matches),
    rebalancer ? rebalancerCard(rebalancer) : missing("The rebalancer's figures", "a leader"),
  ];
}

/** @param {Kind} k */
function constraints(k) {
  const minimum = (k.minMembers ?? 0) > 1 && `starts with ${count(k.minMembers)} members`;
  return [...labelTexts(k.require), k.memberCapacity && `${count(k.memberCapacity)} per member`, minimum].filter(Boolean);
}

/**
 * @param {Status | undefined} status
 * @param {(kind: string) => boolean} selects
 */
export function failuresCard(status, selects) {
  if (!status) return null;
  const failures = (status.failures ?? []).filter((f) => selects(f.kind ?? ""));
  /** @type {Column<Failures>[]} */
  const columns = [
    ["Kind", (f) => (f.kind ? kindLink(f.kind) : muted("not known")), "text"],
    ["Method", (f) => f.method],
    ["Reason", (f) => userText(f.reason), "nowrap"],
    ["Requests", (f) => count(f.count), "number"],
  ];
  return card(
    ["Failed requests ", muted("on the reachable servers, in the past 5 minutes")],
    failures.length > 0 ? [table("Failed requests", columns, failures), note("berth explain REASON says what to do.")] : empty("None."),
  );
}

/** @param {Rebalancer} r */
function rebalancerCard({ settings = {}, moving, started, arrived, failed }) {
  return card(
    ["Rebalancer ", settings.paused && badge("paused")],
    facts([
      ["In progress", plural(moving ?? 0, "move")],
      ["Under this leader", `${count(started)} started, ${count(arrived)} arrived, ${count(failed)} failed`],
      ["Limits", `${count(settings.rate)} moves a second, ${count(settings.atOnce)} at a time`],
      ["Starts", `if a member is ${count(settings.within)}% off its share for ${duration(seconds(settings.holdBack))}`],
    ]),
  );
}
