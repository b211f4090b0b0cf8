// Lists the past events of members, kinds and leaders, and then follows a watch stream. It resumes the
// stream after a failure without repeating an event.

import { ApiError, asApiError, getJSON, query, request, statusError } from "./api.js";
import { notify, pause } from "./feed.js";
import { timestamp } from "./format.js";
import { translateTypes } from "./memberevents.js";

/** @import {ClusterEvent, EventList, Mark, WatchMessage} from "./types.js" */

// A stream that is faster is closed for a moment, because it burdens the server. The next one resumes
// where it ended, and has no limit until it has caught up.
const eventsPerSecondMax = 5000;
const restMaxMs = 5000;
// The server sends a mark every five seconds.
const silenceMs = 8000;
const retryMs = 1000;

/** @typedef {ClusterEvent | {gap: string}} Entry an event, or a sentence on events that are missing */

/**
 * @typedef {object} Receiver
 * @property {number} wanted how many events of the past it can show
 * @property {(entries: Entry[]) => void} deliver
 */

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
  /** Whether some events were not read, so that their number is unknown. */
  truncated = false;
  /** Whether the server is known to have newer events than those delivered. */
  behind = false;

  /** @type {Record<string, string>} */
  #filter;
  #matches; // the part of the filter that the server cannot apply
  #receiver;
  /** @type {Mark | undefined} where to resume; without an index, at the present */
  #position;
  #cluster = "";
  #misses = 0; // how often the server has lacked the position since the tail last caught up

  /**
   * @param {Record<string, string>} filter
   * @param {Receiver} receiver
   * @param {AbortSignal} signal stops the tail
   */
  constructor(filter, receiver, signal) {
    const { types, matches } = translateTypes(filter.types ?? "");
    this.#filter = { ...filter, types };
    this.#matches = matches;
    this.#receiver = receiver;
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
        wait = await this.#follow(stream, signal);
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
   * Reads one stream. If that is too fast, it returns how many milliseconds to rest.
   * @param {AbortController} stream
   * @param {AbortSignal} signal
   */
  async #follow(stream, signal) {
    this.#position ??= await this.#listPast(signal);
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
    /** @type {bigint | undefined} */
    let newestAtStart;
    let total = 0;
    let second = { start: 0, events: 0 };
    for await (const { reset, events = [], partial, mark } of messages(response, expectData)) {
      this.updated = Date.now();
      this.error = null;
      if (reset) return this.#skipLost(reset.index ?? "0"); // a snapshot of everything would follow
      incomplete = this.#advance(incomplete.concat(events), partial ?? false, mark);
      total += events.length;

      const live = newestAtStart !== undefined && !this.behind;
      newestAtStart ??= BigInt(mark?.newest ?? 0);
      this.behind = BigInt(this.#position?.index ?? 0) < newestAtStart;
      if (!live) continue;
      this.#misses = 0;
      if (this.updated - second.start > 1000) second = { start: this.updated, events: 0 };
      second.events += events.length;
      if (second.events > eventsPerSecondMax) {
        this.behind = true;
        return Math.min(restMaxMs, (1000 * total) / eventsPerSecondMax);
      }
    }
    return retryMs;
  }

  /**
   * Delivers the events of the past, and returns the position after them.
   * @param {AbortSignal} signal
   * @returns {Promise<Mark>}
   */
  async #listPast(signal) {
    const { prefix, ...filter } = this.#filter;
    if (prefix) return {}; // the list has no events of identities
    // One more than fits shows whether older ones exist.
    /** @type {EventList} */
    const list = await getJSON(`v1/events${query({ ...filter, limit: this.#receiver.wanted + 1 })}`, signal);
    this.updated = Date.now();
    this.truncated = Boolean(list.more ?? list.gaps);
    this.#cluster = list.cluster;
    const events = list.events?.filter(this.#matches) ?? [];
    const limitHidesMatches = list.more && events.length < (list.events?.length ?? 0);
    if (limitHidesMatches) this.#receiver.deliver([{ gap: "Earlier events are not shown. berth events lists more." }]);
    this.#receiver.deliver(entriesOf({ ...list, events }));
    notify();
    return { index: list.read.index };
  }

  /**
   * Delivers the events whose log entries are complete, and returns the others.
   * @param {ClusterEvent[]} events
   * @param {boolean} partial whether more events of the last one's entry follow
   * @param {Mark | undefined} mark
   */
  #advance(events, partial, mark) {
    const end = partial ? events.findIndex((e) => e.index === events.at(-1)?.index) : events.length;
    const complete = events.slice(0, end);
    const last = complete.at(-1);
    if (mark) this.#position = { index: mark.index ?? "0", generation: mark.generation ?? 0 };
    else if (last) this.#position = { ...this.#position, index: last.index };
    this.#receiver.deliver(complete.filter(this.#matches));
    return events.slice(end);
  }

  /**
   * Continues at the present.
   * @param {string} gap
   */
  #skip(gap) {
    this.#position = {};
    this.#cluster = "";
    this.truncated = true;
    this.#receiver.deliver([{ gap }]);
  }

  /**
   * Continues with the oldest event that the server has. On a busy cluster, that is gone by the
   * next attempt too, so each further attempt goes back half as far.
   * @param {Record<string, string>} retained the log indexes oldest and index
   */
  #skipToRetained({ oldest, index }) {
    const distance = (BigInt(index) - BigInt(oldest)) >> BigInt(this.#misses);
    this.#position = { ...this.#position, index: String(BigInt(index) - distance) };
    this.#miss();
  }

  /**
   * Steps over events that the server cannot send, and returns how many milliseconds to rest. It does
   * not say where they end, so each further step is longer.
   * @param {string} newest a log index
   */
  #skipLost(newest) {
    const next = BigInt(this.#position?.index ?? 0) + (16n << BigInt(2 * this.#misses));
    this.#position = { ...this.#position, index: next < BigInt(newest) ? String(next) : newest };
    this.#miss();
    return 0;
  }

  #miss() {
    if (this.#misses === 0) this.#receiver.deliver([{ gap: "Events are missing here: the server no longer has them." }]);
    this.#misses++;
    this.truncated = true;
    this.behind = true;
  }

  /**
   * Handles the end of a stream, and reports whether the next one can start immediately.
   * @param {ApiError} error
   */
  #recover(error) {
    if (error.reason === "INDEX_COMPACTED" && error.metadata.oldest) {
      this.#skipToRetained(error.metadata);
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
 * Returns the events and the gaps of a list, in log order.
 * @param {EventList} list
 * @returns {Entry[]}
 */
function entriesOf({ events = [], gaps = [] }) {
  const missing = gaps.map(({ afterTime, lastTime, lastIndex }) => {
    const period = afterTime ? `from ${timestamp(afterTime)} to` : "up to";
    return { index: lastIndex, gap: `This server may lack events ${period} ${timestamp(lastTime)}. berth events also asks the others.` };
  });
  return [...events, ...missing].sort((a, b) => Number(BigInt(a.index) - BigInt(b.index)));
}
