// One identity: its owner, why it was chosen, and its history. The search is in search.js.

import { ApiError, getJSON, pathEnd } from "../api.js";
import { h, patch } from "../dom.js";
import { eventDetails } from "../eventlist.js";
import { count, plural, timestamp } from "../format.js";
import { FallbackFeed } from "../stale.js";
import { address, badge, card, empty, facts, form, loading, memberLink, muted, note, table, userText } from "../widgets.js";
import { startSearch } from "./search.js";

/** @import {Context, Page} from "../main.js" */
/** @import {Candidate, ClusterEvent, Explanation, Placement, Read} from "../types.js" */
/** @import {Column} from "../widgets.js" */

/** @typedef {{placement: Placement, explanation: Explanation, read: Read}} Lookup */
/** @typedef {{events?: ClusterEvent[], afterIndex?: string, more?: boolean, read: Read}} History */
/** @typedef {{lookup: Lookup, history: History, read: Read} | {problem: string, read?: undefined}} Data */

const historyMax = 100;
const candidatesMax = 10;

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
 * @param {Context} context
 * @returns {Page}
 */
export function openIdentity({ root, params, signal }) {
  const text = params.get("id") ?? params.get("q") ?? "";
  /** @type {import("../widgets.js").Field[]} */
  const fields = [
    { name: "q", label: "Identity, kind or start of a key", hint: "cart/42" },
    { name: "member", label: "Owner", hint: "any member" },
    { name: "phase", label: "State", options: [["", "Any"], ["settled", "Settled"], ["pending", "Pending"], ["tombstone", "Being removed"], ["kept", "Kept running"]] },
  ];
  const details = h("div", { class: "data" });
  root.append(form("identity", new URLSearchParams({ ...Object.fromEntries(params), q: text }), fields, "Search"), details);
  const [, kind, key] = /^([^/]+)\/(.+)$/s.exec(text) ?? [];
  if (!params.has("id") || !key) root.append(startSearch(text, params, signal));
  if (!key) return { sources: [], render() {} };

  const feed = new FallbackFeed((level) => load(encodeURIComponent(kind) + pathEnd(key), level, signal), signal);
  return { sources: [feed], render: () => patch(details, feed.value ? draw(feed.value) : loading(feed)) };
}

/**
 * Returns the identity's state, or the server's explanation of why there can be no such identity.
 * @param {string} path
 * @param {string} level
 * @param {AbortSignal} signal
 * @returns {Promise<Data>}
 */
async function load(path, level, signal) {
  try {
    /** @type {[Lookup, History]} */
    const [lookup, history] = await Promise.all([
      getJSON(`v1/placements/${path}?explain=true&level=${level}`, signal),
      getJSON(`v1/history/${path}?limit=${historyMax}&level=${level}`, signal),
    ]);
    return { lookup, history, read: lookup.read };
  } catch (error) {
    if (error instanceof ApiError && error.reason === "INVALID_ARGUMENT") return { problem: error.message };
    throw error;
  }
}

/** @param {Data} data */
function draw(data) {
  if ("problem" in data) return h("p", { class: "problem" }, data.problem);
  const { lookup, history } = data;
  const { placement: p, explanation: x } = lookup;
  const summary = card([userText(`${p.kind}/${p.key}`), " ", badge(p.phase), p.draining && [" ", badge("stopping")]], ownerFacts(p, x));
  if (p.phase === "ABSENT" && !history.events && !x.kept) return summary;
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
    ["Alarm", x.alarm && [timestamp(x.alarm.due), x.alarm.waitsFor && h("small", {}, `Waiting for ${x.alarm.waitsFor}`)]],
    ["Alarm failures", x.alarm?.failures && [`${x.alarm.failures} in a row, the last: `, h("bdi", {}, x.alarm.lastFailure)]],
    ["Moving to", memberLink(x.movingTo)],
    ["Crashes", x.crashes && `${x.crashes} in a row, the last at ${timestamp(x.lastCrash)}`],
    ["Blocked", x.blocked && (x.blocked === "-" ? "No reason was given." : h("bdi", {}, x.blocked))],
  ]);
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
    ["Event", (e) => badge(e.type)],
    ["Member", (e) => memberLink(e.member), "nowrap"],
    ["Details", eventDetails, "grow"],
    ["Log index", (e) => count(e.index), "number"],
  ];
  return card(
    "History",
    events.length > 0 ? table("History", columns, events.toReversed()) : empty("No events are retained."),
    more ? note(`These are the newest ${historyMax} events.`) : afterIndex && note(`${read.servedBy} retains only the events after log index ${count(afterIndex)}.`),
  );
}
