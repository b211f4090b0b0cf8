// Reads the members, the kinds and the counts of placements. The server answers these counts from
// its counters, so a page may poll them.

import { getJSON, query } from "./api.js";

/** @import {Count, Kind, Member, Read, Rebalancer} from "./types.js" */

const pagesMax = 10; // of 1,000 members or kinds, or of 100 rebalanced kinds

/**
 * Returns the first pages of a list. more reports whether it has others.
 * @template {{nextPageToken?: string}} Page
 * @param {string} path
 * @param {Parameters<typeof query>[0]} params
 * @param {AbortSignal} signal
 */
export async function readPages(path, params, signal) {
  /** @type {Page[]} */
  const pages = [];
  let pageToken = "";
  do {
    /** @type {Page} */
    const page = await getJSON(path + query({ ...params, pageSize: 1000, pageToken }), signal);
    pages.push(page);
    pageToken = page.nextPageToken ?? "";
  } while (pageToken && pages.length < pagesMax);
  return { pages, more: pageToken !== "" };
}

/**
 * @param {{level: string, name?: string}} params
 * @param {AbortSignal} signal
 */
export async function listMembers(params, signal) {
  /** @type {{pages: {members?: Member[], nextPageToken?: string, read: Read}[], more: boolean}} */
  const { pages, more } = await readPages("v1/members", params, signal);
  return { members: pages.flatMap((p) => p.members ?? []), more, read: pages[0].read }; // the first page is the oldest
}

/**
 * @param {string} level
 * @param {AbortSignal} signal
 */
export async function listKinds(level, signal) {
  /** @type {{pages: {kinds?: Kind[], nextPageToken?: string, read: Read}[], more: boolean}} */
  const { pages, more } = await readPages("v1/kinds", { level }, signal);
  return { kinds: pages.flatMap((p) => p.kinds ?? []), more, read: pages[0].read };
}

/**
 * Returns the rebalancer's status, which only a leader has.
 * @param {string} level
 * @param {AbortSignal} signal
 * @returns {Promise<Rebalancer | undefined>}
 */
export async function getRebalancer(level, signal) {
  if (level === "stale") return undefined;
  /** @type {{pages: Rebalancer[]}} */
  const { pages } = await readPages("v1/rebalancer", {}, signal);
  return { ...pages[0], kinds: pages.flatMap((p) => p.kinds ?? []) };
}

/**
 * Counts placements, as berth count does. A prefix or a phase makes the server scan them.
 * @param {{level: string, by?: string[], kind?: string, member?: string, prefix?: string, phase?: string}} params
 * @param {AbortSignal} signal
 * @returns {Promise<Count>}
 */
export const countPlacements = (params, signal) => getJSON(`v1/placements:count${query(params)}`, signal);

/**
 * Reports whether an incarnation is the one that its name stands for.
 * @param {Member} m
 */
export const isCurrent = (m) => m.state === "LIVE" || m.state === "DRAINING" || m.state === "BLOCKED";

/**
 * Returns an incarnation for each name: the current one, or else the newest.
 * @param {Member[]} members sorted by name and incarnation, as the API lists them
 */
export function membersByName(members) {
  const currentLast = members.toSorted((a, b) => Number(isCurrent(a)) - Number(isCurrent(b)));
  return new Map(currentLast.map((m) => [m.name, m]));
}

/** @param {Member} m */
export const owned = (m) => (m.settled ?? 0) + (m.pending ?? 0);

/**
 * Returns labels as NAME=VALUE.
 * @param {Record<string, string> | undefined} labels
 */
export const labelTexts = (labels) => Object.entries(labels ?? {}).map(([name, value]) => `${name}=${value}`);

/**
 * Returns the value of a label, or "". A label may have a name such as "constructor".
 * @param {Record<string, string> | undefined} labels
 * @param {string} name
 */
export const labelValue = (labels, name) => (labels && Object.hasOwn(labels, name) ? labels[name] : "");
