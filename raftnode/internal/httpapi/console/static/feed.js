// Keeps data up to date, and records how old it is.

import { asApiError } from "./api.js";

export const pollMs = 2000;

/**
 * Something that a page shows and that can become stale.
 * @typedef {object} Source
 * @property {number} updated when the server last confirmed the data, or 0 if it never has
 * @property {import("./api.js").ApiError | null} error why the last attempt failed
 * @property {number} staleAfterMs the age at which the data is stale even without an error
 * @property {import("./stale.js").Fallback} [fallback] set if the data is only the server's own state
 */

/** Dispatches "change" when a source has changed. */
export const changes = new EventTarget();

export function notify() {
  changes.dispatchEvent(new Event("change"));
}

/** @param {Source} source */
export function isStale(source) {
  const overdue = source.updated > 0 && Date.now() - source.updated > source.staleAfterMs;
  return source.error !== null || source.fallback !== undefined || overdue;
}

/**
 * Waits for ms, and then until the tab is visible: a hidden tab puts no load on the cluster.
 * @param {number} ms
 */
export async function pause(ms) {
  await new Promise((resolve) => setTimeout(resolve, ms));
  while (document.hidden) {
    await new Promise((resolve) => document.addEventListener("visibilitychange", resolve, { once: true }));
  }
}

/**
 * A value that is loaded again and again, one request at a time. After a failure it keeps the
 * previous value.
 * @template T
 */
export class Feed {
  /** @type {T | undefined} */
  value;
  /** @type {Source["error"]} */
  error = null;
  updated = 0;
  staleAfterMs = 3 * pollMs;

  /**
   * @param {(signal: AbortSignal) => Promise<T>} load
   * @param {AbortSignal} signal stops the feed
   */
  constructor(load, signal) {
    void this.#run(load, signal);
  }

  /**
   * @param {(signal: AbortSignal) => Promise<T>} load
   * @param {AbortSignal} signal
   */
  async #run(load, signal) {
    while (!signal.aborted) {
      try {
        this.value = await load(signal);
        this.updated = Date.now();
        this.error = null;
      } catch (error) {
        this.error = asApiError(error);
      }
      notify();
      await pause(pollMs);
    }
  }
}
