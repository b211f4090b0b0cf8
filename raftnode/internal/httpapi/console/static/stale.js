// Reads a server's own state if the cluster has no majority, as --consistency stale does.

import { asApiError } from "./api.js";
import { Feed } from "./feed.js";
import { count } from "./format.js";

/** @import {ApiError} from "./api.js" */
/** @import {Read} from "./types.js" */

/**
 * Describes data that comes from the server's own state.
 * @typedef {object} Fallback
 * @property {ApiError} cause why the current state could not be read
 * @property {Read} read
 */

/**
 * @template T
 * @typedef {T & {fallback?: Fallback}} WithFallback
 */

/**
 * Reports whether the server responds, but cannot reach a leader that has a majority.
 * @param {ApiError} error
 */
export const lacksLeader = (error) => /^(NO_LEADER|NO_QUORUM|UNREACHABLE)$/.test(error.reason);

/**
 * Calls load for the current state. If there is no leader, calls it again for the server's own.
 * @template {{read?: Read}} T
 * @param {(level: "leader" | "stale") => Promise<T>} load
 * @returns {Promise<WithFallback<T>>}
 */
export async function currentOrStale(load) {
  try {
    return await load("leader");
  } catch (error) {
    const cause = asApiError(error);
    if (!lacksLeader(cause)) throw cause;
    return ownState(load, cause);
  }
}

/**
 * Reads the server's own state.
 * @template {{read?: Read}} T
 * @param {(level: "stale") => Promise<T>} load
 * @param {ApiError} cause
 * @returns {Promise<WithFallback<T>>}
 */
async function ownState(load, cause) {
  const value = await load("stale");
  return { ...value, fallback: { cause, read: value.read ?? {} } };
}

/**
 * A feed that falls back to the server's own state.
 * @template {{read?: Read}} T
 * @extends {Feed<WithFallback<T>>}
 */
export class FallbackFeed extends Feed {
  /**
   * @param {(level: "leader" | "stale") => Promise<T>} load
   * @param {AbortSignal} signal stops the feed
   * @param {import("./feed.js").Source} status the cluster's status. If it already lacks a leader, the first load does not wait for one.
   */
  constructor(load, signal, status) {
    let outage = status.error && lacksLeader(status.error) ? status.error : null;
    super(() => {
      const cause = outage;
      outage = null;
      return cause ? ownState(load, cause) : currentOrStale(load);
    }, signal);
  }

  get fallback() {
    return this.value?.fallback;
  }
}

/** @param {Fallback} fallback */
export const describeFallback = ({ read }) => `Stale: this is the state of ${read.servedBy} at log index ${count(read.index)}.`;
