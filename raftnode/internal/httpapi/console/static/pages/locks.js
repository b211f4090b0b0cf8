// The locks in use, with their holders and waiters.

import { ApiError, getJSON, pathEnd, query } from "../api.js";
import { h, patch } from "../dom.js";
import { Feed } from "../feed.js";
import { age, count, duration, plural, seconds, sentence, words } from "../format.js";
import { badge, card, empty, form, loading, lockLink, muted, note, pager, table, userText } from "../widgets.js";

/** @import {Context, Page} from "../main.js" */
/** @import {Claim, Lock} from "../types.js" */
/** @import {Column} from "../widgets.js" */

const pageSize = 100;
const namesMax = 3;

/**
 * Shows the lock in the parameter name, or a page of those that start with the parameter prefix.
 * @param {Context} context
 * @returns {Page}
 */
export function openLocks({ root, params, signal, status }) {
  const body = h("div", { class: "data" });
  root.append(form("locks", params, [{ name: "prefix", label: "Lock", hint: "its name, or the start of it", exact: true }], "Search"), body);
  const lock = params.get("name");
  if (lock) {
    const feed = new Feed(() => loadLock(lock, signal), signal);
    return { sources: [feed], render: () => patch(body, feed.value ? drawLock(lock, feed.value) : loading(feed)) };
  }
  const filter = query({ pageSize, pageToken: params.get("page") ?? "", prefix: params.get("prefix") ?? "" });
  /** @type {Feed<{locks?: Lock[], nextPageToken?: string}>} */
  const feed = new Feed(() => getJSON(`v1/locks${filter}`, signal), signal);
  return { sources: [feed], render: () => patch(body, feed.value ? drawList(feed.value, params, status.value?.locks) : loading(feed)) };
}

/**
 * Returns a lock, or a sentence on why it has no claims.
 * @param {string} name
 * @param {AbortSignal} signal
 * @returns {Promise<Lock | string>}
 */
async function loadLock(name, signal) {
  try {
    return /** @type {{lock: Lock}} */ (await getJSON(`v1/locks${pathEnd(name)}`, signal)).lock;
  } catch (error) {
    if (error instanceof ApiError && error.reason === "LOCK_NOT_FOUND") return "This lock is free: it has no holder and no waiter.";
    if (error instanceof ApiError && /^(LOCK_HELD|INVALID_ARGUMENT)$/.test(error.reason)) return sentence(error.message);
    throw error;
  }
}

/** @param {Lock} lock */
const mode = (lock) => (lock.permits ? `semaphore of ${count(lock.permits)}` : words(lock.claims?.[0]?.mode));

/** @param {Claim} claim */
const holder = (claim) => (claim.holder ? userText(claim.holder) : muted("an ended session"));

/**
 * Lists the first holders or waiters of a lock.
 * @param {Lock} lock
 * @param {boolean} held
 */
function names(lock, held) {
  const total = (held ? lock.held : lock.waiting) ?? 0;
  const claims = (lock.claims ?? []).filter((c) => Boolean(c.held) === held).slice(0, namesMax);
  if (claims.length === 0) return total > 0 ? count(total) : muted("none");
  return [
    claims.map((c) => h("div", {}, holder(c), c.lost && [" ", badge(c.lost)])),
    total > claims.length && h("small", {}, `and ${count(total - claims.length)} more`),
  ];
}

/**
 * @param {{locks?: Lock[], nextPageToken?: string}} page
 * @param {URLSearchParams} params
 * @param {string | undefined} total
 */
function drawList({ locks = [], nextPageToken }, params, total) {
  const prefix = params.get("prefix") ?? "";
  const paged = params.get("page") || nextPageToken;
  if (locks.length === 0 && !paged) return empty("No lock ", prefix && ["that starts with ", userText(prefix), " "], "has a holder or a waiter.");
  /** @type {Column<Lock>[]} */
  const columns = [
    ["Lock", (l) => lockLink(l.name), "text"],
    ["Mode", mode, "nowrap"],
    ["Holders", (l) => names(l, true), "text"],
    ["Waiters, next first", (l) => names(l, false), "text"],
    ["Oldest claim", (l) => age(l.claims?.[0]?.claimed), "number"],
  ];
  return card(
    paged || prefix ? `${count(locks.length)} of ${plural(total, "lock")}` : plural(locks.length, "lock"),
    table("Locks", columns, locks),
    pager("locks", params, nextPageToken),
  );
}

/**
 * @param {string} name
 * @param {Lock | string} lock
 */
function drawLock(name, lock) {
  if (typeof lock === "string") return card(userText(name), empty(lock));
  /** @type {Column<Claim>[]} */
  const columns = [
    ["State", (c) => badge(c.lost ?? (c.held ? "holds" : "waits"))],
    ["Holder", holder, "text"],
    ["Mode", (c) => words(c.mode)],
    ["Token", (c) => c.token, "number"],
    ["Session", (c) => c.session, "number"],
    ["Age", (c) => age(c.claimed), "number"],
    ["Lease, at most", (c) => duration(seconds(c.left)), "number"],
  ];
  const claims = lock.claims ?? [];
  const omitted = (lock.held ?? 0) + (lock.waiting ?? 0) - claims.length;
  return card(
    [userText(name), " ", muted(mode(lock))],
    table("Claims", columns, claims),
    note(`${plural(lock.held, "holder")} and ${plural(lock.waiting, "waiter")}, in queue order.`, omitted > 0 && ` The last ${count(omitted)} are not shown.`),
  );
}
