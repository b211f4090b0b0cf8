// Follows a watch stream, and resumes it after a failure without repeating an event.

import { ApiError, asApiError, getJSON, query, request, statusError } from "./api.js";
import { notify, pause } from "./feed.js";

/** @import {ClusterEvent, Mark, WatchMessage} from "./types.js" */

// A new tail starts this many log entries in the past.
const backlog = 1000n;
// A stream that is faster is closed for a moment. No person can read it, and it burdens the server.
const eventsPerSecondMax = 5000;
// The server sends a mark every five seconds.
const silenceMs = 8000;
const retryMs = 1000;

/** @typedef {ClusterEvent | {gap: string}} Entry an event, or a sentence on events that are missing */

/**
 * Yields the messages of a watch. It calls onData whenever bytes arrive.
 * @param {Response} response
 * @param {() => void} onData
 * @returns {AsyncGenerator<WatchMessage>}
 */
async function* messages(response, onData) {
  const reader = /** @type {ReadableStream<BufferSource>} */ (response.body).pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
    onData();
    const lines = (rest + chunk.value).split("\n");
    rest = lines.pop() ?? "";
    for (const line of lines.filter(Boolean)) {
      const { result, error } = JSON.parse(line);
      if (error) throw statusError(error);
      yield result;
    }
  }
  throw new ApiError("the server closed the stream of events");
}

/** A Source of events. */
export class Tail {
  /** @type {ApiError | null} */
  error = null;
  updated = 0;
  staleAfterMs = silenceMs;
  /** The server's objection to the filter, which ends the tail. */
  rejection = "";

  #filter;
  #deliver;
  /** @type {Mark | undefined} where to resume; without an index, at the present */
  #position;
  #cluster = "";
  #shortened = false; // whether the server lacked part of the backlog

  /**
   * @param {Record<string, string>} filter
   * @param {(entries: Entry[]) => void} deliver
   * @param {AbortSignal} signal stops the tail
   */
  constructor(filter, deliver, signal) {
    this.#filter = filter;
    this.#deliver = deliver;
    void this.#run(signal);
  }

  /** @param {AbortSignal} signal */
  async #run(signal) {
    while (!signal.aborted && !this.rejection) {
      const stream = new AbortController();
      // A browser opens six connections to a server, so a hidden tab must not keep one.
      document.addEventListener("visibilitychange", () => stream.abort(), { signal: stream.signal });
      let wait = retryMs;
      try {
        await this.#follow(stream, signal);
      } catch (error) {
        if (signal.aborted) break;
        if (stream.signal.reason?.name === "AbortError" || this.#recover(asApiError(stream.signal.reason ?? error))) wait = 0;
      } finally {
        stream.abort();
      }
      notify();
      await pause(wait);
    }
  }

  /**
   * Reads one stream. It returns if events have to be skipped.
   * @param {AbortController} stream
   * @param {AbortSignal} signal
   */
  async #follow(stream, signal) {
    this.#position ??= await startPosition(signal);
    let watchdog = 0;
    const expectData = () => {
      clearTimeout(watchdog);
      watchdog = setTimeout(() => stream.abort(new DOMException("no data", "TimeoutError")), silenceMs);
    };
    expectData();
    const { index: since, generation } = this.#position;
    const response = await request(`v1/placements:watch${query({ ...this.#filter, endsByMember: true, since, generation })}`, {
      headers: this.#cluster ? { "Berth-Cluster": this.#cluster } : {},
      signal: AbortSignal.any([signal, stream.signal]),
    });
    this.#cluster = response.headers.get("Berth-Cluster") ?? "";

    /** @type {ClusterEvent[]} */
    let incomplete = []; // a stream that resumes sends these again
    let second = { start: 0, events: 0 };
    for await (const { reset, events = [], partial, mark } of messages(response, expectData)) {
      this.updated = Date.now();
      this.error = null;
      if (reset) return this.#skip("Events are missing here: the console fell behind."); // a snapshot of everything would follow
      if (this.updated - second.start > 1000) second = { start: this.updated, events: 0 };
      second.events += events.length;
      incomplete.push(...events);
      if (second.events > eventsPerSecondMax) {
        this.#deliver(incomplete);
        return this.#skip("Events are missing here: there were too many to show. Narrow the filter.");
      }
      if (partial) continue;
      const last = incomplete.at(-1);
      if (mark) this.#position = { index: mark.index ?? "0", generation: mark.generation ?? 0 };
      else if (last) this.#position = { ...this.#position, index: last.index };
      this.#deliver(incomplete);
      incomplete = [];
    }
  }

  /**
   * Continues at the present.
   * @param {string} gap
   */
  #skip(gap) {
    this.#position = {};
    this.#cluster = "";
    this.#deliver([{ gap }]);
  }

  /**
   * Handles the end of a stream, and reports whether the next one can start immediately.
   * @param {ApiError} error
   */
  #recover(error) {
    if (error.reason === "INDEX_COMPACTED" && this.updated === 0) {
      // Start with the oldest event instead. On a busy cluster, that is gone by the next attempt too.
      this.#position = this.#shortened ? {} : { index: error.metadata.oldest };
      this.#shortened = true;
      return true;
    }
    // Once the server has accepted the filter, an invalid argument can only be the position.
    if (this.updated > 0 && /^(INDEX_COMPACTED|CLUSTER_MISMATCH|INVALID_ARGUMENT)$/.test(error.reason)) {
      this.#skip(`Events are missing here: ${error.message}.`);
      return true;
    }
    if (error.reason === "INVALID_ARGUMENT") {
      this.rejection = error.message;
      this.error = null;
    } else {
      this.error = error;
    }
    return false;
  }
}

/**
 * @param {AbortSignal} signal
 * @returns {Promise<Mark>}
 */
async function startPosition(signal) {
  /** @type {{index?: string}} */
  const { index = "0" } = await getJSON("v1/server", signal);
  return { index: String(BigInt(index) > backlog ? BigInt(index) - backlog : 0n) };
}
