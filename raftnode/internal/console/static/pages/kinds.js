// The kinds: their settings, members and failed requests, and the rebalancer's view of them.

import { ApiError, getJSON, query } from "../api.js";
import { h, patch } from "../dom.js";
import { Feed } from "../feed.js";
import { compact, count, duration, plural, seconds, sentence } from "../format.js";
import { badge, card, empty, facts, form, href, kindLink, loading, memberLink, muted, note, pager, table, userText } from "../widgets.js";

/** @import {Context, Page} from "../main.js" */
/** @import {Balance, Failures, Kind, Rebalancer, Status} from "../types.js" */
/** @import {Column} from "../widgets.js" */

const pageSize = 1000;
const rowsMax = 200;

/** @typedef {{kinds: Kind[], nextPageToken?: string, rebalancer?: Rebalancer}} Data */

/**
 * Lists the kinds that match the parameter name. If it is exactly a kind, shows that in detail.
 * @param {Context} context
 * @returns {Page}
 */
export function openKinds({ root, params, signal, status }) {
  const body = h("div", { class: "data" });
  root.append(form("kinds", params, [{ name: "name", label: "Kind", hint: "its name, or a part of it" }], "Show"), body);
  const feed = new Feed(() => load(params.get("page") ?? "", signal), signal);
  return { sources: [feed], render: () => patch(body, feed.value ? draw(feed.value, status.value, params) : loading(feed)) };
}

/**
 * @param {string} pageToken
 * @param {AbortSignal} signal
 * @returns {Promise<Data>}
 */
async function load(pageToken, signal) {
  const page = query({ pageSize, pageToken });
  /** @type {[{kinds?: Kind[], nextPageToken?: string}, Rebalancer | undefined]} */
  const [{ kinds = [], nextPageToken }, rebalancer] = await Promise.all([
    getJSON(`v1/kinds${page}`, signal),
    getJSON(`v1/rebalancer${page}`, signal).catch((error) => {
      if (error instanceof ApiError && error.reason === "UNSUPPORTED_VERSION") return undefined;
      throw error;
    }),
  ]);
  return { kinds, nextPageToken, rebalancer };
}

/**
 * @param {Data} data
 * @param {Status | undefined} status
 * @param {URLSearchParams} params
 */
function draw({ kinds, nextPageToken, rebalancer }, status, params) {
  const name = params.get("name") ?? "";
  const known = status?.generation !== undefined; // an old leader reports no failures
  const failures = status?.failures ?? [];
  /** @param {Kind} k */
  const warning = (k) => status?.warnings?.find((w) => w.kind === k.name)?.message;
  /** @param {Kind} k */
  const failed = (k) => failures.filter((f) => f.kind === k.name);
  /** @param {Kind} k */
  const balance = (k) => rebalancer?.kinds?.find((b) => b.name === k.name);

  const one = kinds.find((k) => k.name === name);
  if (one) return [settingsCard(one, warning(one)), known && failuresCard(failed(one)), balanceCard(one, balance(one))];

  /** @type {Column<Kind>[]} */
  const columns = [
    ["Kind", (k) => [kindLink(k.name), warning(k) && [" ", badge("failing")]], "text"],
    ["Live members", (k) => count(k.members), "number"],
    ["Failed in 5 min", (k) => (known ? count(failed(k).reduce((sum, f) => sum + Number(f.count), 0)) : "–"), "number"],
    ["Strategy", (k) => k.strategy, "nowrap"],
    ["Constraints", (k) => constraints(k).join(", ") || muted("none"), "text"],
    ["Rebalancer", (k) => (k.rebalance ? badge(balance(k)?.state) : muted("off"))],
  ];
  /** @param {string} kind */
  const matches = (kind) => kind.toLowerCase().includes(name.toLowerCase());
  const matching = kinds.filter((k) => matches(k.name)).sort((a, b) => Number(!warning(a)) - Number(!warning(b)));
  return [
    card(
      matching.length < kinds.length ? `${count(matching.length)} of ${plural(kinds.length, "kind")}` : plural(kinds.length, "kind"),
      matching.length > 0 ? table("Kinds", columns, matching.slice(0, rowsMax)) : empty(name ? "No kind matches." : "No member has hosted a kind yet."),
      matching.length > rowsMax && note(`These are the first ${rowsMax}. Filter to see the others.`),
      pager("kinds", params, nextPageToken),
    ),
    known && failuresCard(failures.filter((f) => matches(f.kind ?? ""))),
    rebalancer && rebalancerCard(rebalancer),
  ];
}

/** @param {Kind} k */
const labels = (k) => Object.entries(k.require ?? {}).map(([key, value]) => `${key}=${value}`);

/** @param {Kind} k */
function constraints(k) {
  return [...labels(k), k.memberCapacity && `${count(k.memberCapacity)} per member`, (k.minMembers ?? 0) > 1 && `starts with ${count(k.minMembers)} members`].filter(Boolean);
}

/**
 * @param {Kind} k
 * @param {string | undefined} warning
 */
function settingsCard(k, warning) {
  return card(
    userText(k.name),
    warning && h("p", { class: "problem" }, sentence(warning)),
    facts([
      ["Members", h("a", { href: href("members", { kind: k.name }) }, `${count(k.members)} live`)],
      ["Placements", h("a", { href: href("identity", { q: k.name }) }, "List them")],
      ["Strategy", k.strategy],
      ["Attempts", count(k.attempts)],
      ["Settles", k.settle],
      ["Confirms within", k.confirmWithin ? duration(seconds(k.confirmWithin)) : muted("the server's default")],
      ["Required labels", labels(k).length > 0 ? userText(labels(k).join(" ")) : muted("none")],
      ["Limit per member", k.memberCapacity ? count(k.memberCapacity) : muted("none")],
      ["Members to start", (k.minMembers ?? 0) > 1 && count(k.minMembers)],
    ]),
  );
}

/** @param {Failures[]} failures */
function failuresCard(failures) {
  /** @type {Column<Failures>[]} */
  const columns = [
    ["Kind", (f) => (f.kind ? kindLink(f.kind) : muted("not known")), "text"],
    ["Method", (f) => f.method],
    ["Reason", (f) => userText(f.reason), "nowrap"],
    ["Requests", (f) => count(f.count), "number"],
  ];
  return card(
    ["Failed requests ", muted("on all servers, in the past 5 minutes")],
    failures.length > 0 ? [table("Failed requests", columns, failures), note("berth explain REASON says what to do.")] : empty("None."),
  );
}

/**
 * @param {Kind} kind
 * @param {Balance | undefined} balance
 */
function balanceCard(kind, balance) {
  if (!kind.rebalance) return card("Rebalancer", empty("It does not move this kind."));
  const byRequests = kind.rebalanceBy === "requests";
  /** @param {number | undefined} value */
  const figure = (value, unit = "") => (value === undefined ? "–" : compact(value) + unit);
  /** @type {Column<NonNullable<Balance["members"]>[number]>[]} */
  const columns = [
    ["Member", (m) => memberLink(m.name), "text"],
    ["Weight", (m) => count(m.weight), "number"],
    [byRequests ? "Requests" : "Load", (m) => (byRequests ? figure(m.requestRate, "/s") : figure(m.load)), "number"],
    ["Owns", (m) => count(m.owned), "number"],
    ["Its share", (m) => (byRequests ? figure(m.requestShare, "/s") : count(m.share)), "number"],
  ];
  const members = balance?.members ?? [];
  return card(
    ["Rebalancer ", badge(balance?.state)],
    members.length > 0 && table("Shares", columns, members),
    note(`${count(balance?.uneven)} of ${plural(balance?.memberCount, "member")} outside the tolerance.`, balance?.waitsFor && ` Waiting for: ${balance.waitsFor}.`),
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
