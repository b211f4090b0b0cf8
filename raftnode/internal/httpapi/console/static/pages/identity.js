// One identity: its owner, why it was chosen, and its history. The search is in search.js.

import { ApiError, getJSON, pathEnd, query } from "../api.js";
import { h, patch } from "../dom.js";
import { eventDetails } from "../eventlist.js";
import { count, duration, plural, seconds, timestamp } from "../format.js";
import { FallbackFeed } from "../stale.js";
import { address, badge, card, empty, facts, form, href, loading, memberLink, muted, note, table, userText } from "../widgets.js";
import { startSearch } from "./search.js";

/** @import {Context, Page} from "../main.js" */
/** @import {Alarm, Candidate, ClusterEvent, Explanation, Placement, Read} from "../types.js" */
/** @import {Column} from "../widgets.js" */

/** @typedef {{placement: Placement, explanation: Explanation, read: Read}} Lookup */
/** @typedef {{events?: ClusterEvent[], afterIndex?: string, more?: boolean, read: Read}} History */
/** @typedef {{lookup: Lookup, history: History, read: Read} | {problem: string, read?: undefined}} Data */

const historyMax = 100;
const candidatesMax = 10;
// The page looks for the cause of a late alarm among this many overdue alarms of its kind.
const overdueMax = 200;

const reasons = new Map([
  ["rendezvous", "It ranked first for this key by rendezvous hashing."],
  ["only-eligible", "It was the only eligible member."],
  ["next-candidate", "It was the next candidate after others failed or were too busy."],
  ["least-loaded", "It had the lowest load for its weight."],
  ["emptier-of-two", "Of two members drawn for this key, it had no more of the kind for its weight."],
  ["emptiest", "The previous owner had left, and it had the fewest of the kind for its weight."],
  ["local", "The request came from it or from near it."],
  ["random", "It was chosen at random, by weight."],
  ["protoactor-go", "It had the highest protoactor-go score."],
  ["pinned", "It created the identity, and placed it on itself."],
  ["moved", "The identity was moved to it."],
]);

const withoutOwner = new Map([
  ["ABSENT", "It has no owner."],
  ["TOMBSTONE", "Its placement was removed, but some servers may still serve it."],
]);

/**
 * The parameter id names an identity. q is a search, which also shows the identity that it names.
 * With in=keys, q is the start of a key, even if it begins with the name of a kind.
 * @param {Context} context
 * @returns {Page}
 */
export function openIdentity({ root, params, signal, visit, status }) {
  const text = params.get("id") ?? params.get("q") ?? "";
  /** @type {import("../widgets.js").Field[]} */
  const fields = [
    { name: "q", label: "Identity, kind or start of a key", hint: "cart/42", exact: true },
    { name: "member", label: "Owner", hint: "any member" },
    { name: "phase", label: "State", options: [["", "Any"], ["settled", "Settled"], ["pending", "Pending"], ["tombstone", "Being removed"], ["kept", "Kept running"]] },
  ];
  const details = h("div", { class: "data" });
  root.append(form("identity", new URLSearchParams({ ...Object.fromEntries(params), q: text }), fields, "Search"), details);
  const [, kind, key] = /^([^/]+)\/(.+)$/s.exec(text) ?? [];
  const search = params.has("id") && key ? undefined : startSearch(text, params, visit, signal);
  if (search) root.append(search.element);
  if (!key || params.has("in")) return { sources: [], search, render() {} };

  // The text of a search may be only a key, so its first part may be a kind that the reader cannot see.
  const rejections = search ? ["INVALID_ARGUMENT", "PERMISSION_DENIED"] : ["INVALID_ARGUMENT"];
  /** @type {Data | undefined} */
  let rejected;
  const feed = new FallbackFeed(async (level) => {
    try {
      return rejected ?? (await load(kind, key, level, signal));
    } catch (error) {
      if (!(error instanceof ApiError && rejections.includes(error.reason))) throw error;
      rejected = { problem: error.message };
      return rejected;
    }
  }, signal, status);

  // The card stays once it has shown an owner, because the user may be watching that identity.
  let hadOwner = false;

  function render() {
    const data = feed.value;
    const found = data && "lookup" in data ? data : undefined;
    if (found) search?.follow(found.lookup.placement);
    hadOwner ||= found !== undefined && found.lookup.placement.phase !== "ABSENT";
    const isIdentity = !search || search.namesKind || (found && hasTrace(found));
    const matchesComeFirst = search?.expectsRows && !hadOwner;
    patch(details, isIdentity && !matchesComeFirst && (data ? draw(data) : loading(feed)));
  }
  return { sources: [feed], search, render };
}

/**
 * Reports whether the server knows anything of an identity.
 * @param {{lookup: Lookup, history: History}} data
 */
function hasTrace({ lookup: { placement, explanation: x }, history }) {
  return placement.phase !== "ABSENT" || Boolean(history.events || x.kept || x.alarm || x.blocked);
}

/**
 * @param {string} kind
 * @param {string} key
 * @param {string} level
 * @param {AbortSignal} signal
 * @returns {Promise<Data>}
 */
async function load(kind, key, level, signal) {
  const path = encodeURIComponent(kind) + pathEnd(key);
  /** @type {[Lookup, History]} */
  const [lookup, history] = await Promise.all([
    getJSON(`v1/placements/${path}?explain=true&level=${level}`, signal),
    getJSON(`v1/history/${path}?limit=${historyMax}&level=${level}`, signal),
  ]);
  const x = lookup.explanation;
  // A follower serves the lookup itself, but only the leader knows why an alarm is late.
  if (x.alarm?.overdue && !x.alarm.waitsFor && level === "leader") {
    /** @type {{alarms?: Alarm[]}} */
    const { alarms } = await getJSON(`v1/alarms${query({ kind, overdue: true, pageSize: overdueMax })}`, signal);
    x.alarm = alarms?.find((a) => a.key === key) ?? x.alarm;
  }
  return { lookup, history, read: lookup.read };
}

/** @param {Data} data */
function draw(data) {
  if ("problem" in data) return h("p", { class: "problem" }, data.problem);
  const { lookup, history } = data;
  const { placement: p, explanation: x } = lookup;
  const summary = card([userText(`${p.kind}/${p.key}`), " ", badge(p.phase), p.draining && [" ", badge("stopping")]], ownerFacts(p, x));
  if (p.phase === "ABSENT" && !history.events && !x.kept) return [summary, history.afterIndex && historyCard(history)];
  return [h("div", { class: "pair" }, summary, candidates(p, x)), historyCard(history)];
}

/**
 * @param {Placement} p
 * @param {Explanation} x
 */
function ownerFacts(p, x) {
  return facts([
    ["Owner", p.member ? [memberLink(p.member), " ", badge(x.ownerState)] : withoutOwner.get(p.phase)],
    ["Address", p.address && address(p.address)],
    ["Epoch", p.epoch],
    ["Why", p.member && p.reason && [reasons.get(p.reason) ?? p.reason, p.attempt ? ` ${plural(p.attempt, "candidate")} failed before it.` : null]],
    ["Placed", p.member && placedTime(x)],
    ["Confirmed", p.phase === "PENDING" ? "not yet" : timestamp(x.settled)],
    ["Kept running", x.kept && [`since ${timestamp(x.kept.since)}`, x.kept.waitsFor && h("small", {}, `Waiting: ${x.kept.waitsFor}`)]],
    ["Alarm", x.alarm && alarmFact(x.alarm)],
    ["Alarm failures", x.alarm?.failures && [`${x.alarm.failures} in a row, the last: `, h("bdi", {}, x.alarm.lastFailure)]],
    ["Moving to", memberLink(x.movingTo)],
    ["Crashes", x.crashes && `${x.crashes} in a row, the last at ${timestamp(x.lastCrash)}`],
    ["Blocked", x.blocked && (x.blocked === "-" ? "No reason was given." : h("bdi", {}, x.blocked))],
  ]);
}

/** @param {Alarm} alarm */
function alarmFact({ kind, due, overdue, waitsFor, failures }) {
  const lacksCause = overdue && !waitsFor && !failures;
  return [
    timestamp(due),
    overdue && h("div", {}, badge("overdue"), ` by ${duration(Math.ceil(seconds(overdue)))}`),
    waitsFor && h("small", {}, `Waiting for ${waitsFor}`),
    lacksCause && h("small", {}, "For the cause, see ", h("a", { href: href("alarms", { kind }) }, "the alarms"), "."),
  ];
}

/** @param {Explanation} x */
function placedTime({ placedFrom: from, placedTo: to }) {
  if (!to) return "before the cluster was restored";
  if (!from) return `before ${timestamp(to)}`;
  return from === to ? timestamp(to) : `between ${timestamp(from)} and ${timestamp(to)}`;
}

/**
 * @param {Placement} p
 * @param {Explanation} x
 */
function candidates(p, x) {
  /** @type {Column<Candidate>[]} */
  const columns = [
    ["Rank", (c) => c.rank ?? "–", "number"],
    ["Member", (c) => [memberLink(c.member), c.member === p.member && muted(" (owner)"), c.excluded && h("small", {}, `not eligible: ${c.excluded}`)], "grow"],
    ["Load", (c) => count(c.load), "number"],
    ["Weight", (c) => count(c.weight), "number"],
  ];
  const rows = (x.candidates ?? []).filter((c, i) => i < candidatesMax || c.member === p.member);
  const more = (x.members ?? 0) - rows.length;
  return card(
    "Candidates now",
    rows.length > 0 ? table("Candidates", columns, rows) : empty("No member has joined."),
    note(`The strategy ${x.strategy} would rank the members like this now.`, more > 0 && ` ${count(more)} more are not shown.`),
  );
}

/** @param {History} history */
function historyCard({ events = [], afterIndex, more, read }) {
  /** @type {Column<ClusterEvent>[]} */
  const columns = [
    ["Time", (e) => timestamp(e.time), "time"],
    ["Event", (e) => badge(e.type), "type"],
    ["Member", (e) => memberLink(e.member), "nowrap"],
    ["Details", eventDetails, "grow"],
    ["Log index", (e) => count(e.index), "number"],
  ];
  const none = afterIndex ? "No events are retained. It may have had an owner before." : "It has no events.";
  return card(
    "History",
    events.length > 0 ? table("History", columns, events.toReversed()) : empty(none),
    more ? note(`These are the newest ${historyMax} events.`) : afterIndex && note(`${read.servedBy} retains only the events after log index ${count(afterIndex)}.`),
  );
}
