// Runs the due jobs and messages in a unit test, which has no agent to do that. Unlike the agent's runner, it has no
// backoff, and a timer only for a job's timeout, so the test decides when time passes.

/** @import { Fields } from "./header.js" */
/** @import { Jobs } from "./jobs.js" */
/** @import { MemoryStore } from "./memory.js" */
/** @import { Messages } from "./messages.js" */
/** @import { Owner } from "./owner.js" */
/** @import { Policy } from "./policy.js" */
/** @import { Reports } from "./reports.js" */
/** @import { Table } from "./table.js" */
import { HandlerError } from "./error.js";
import { splitHeader } from "./header.js";
import { describe } from "./link.js";
import { TEST_EPOCH } from "./memory.js";
import { kindOf } from "./owner.js";
import { requestedDelayOf, RUNNING_DEFAULT } from "./policy.js";

/**
 * Limits a run. Jobs that always schedule further jobs would otherwise block the event loop, and with it even the
 * test's timeout.
 */
const ROUNDS_MAX = 10_000;

/**
 * @typedef {{ table: Table, jobs: Jobs, messages: Messages, reports: Reports, policies: Map<string, Policy> }} Runnable an open State with jobs or messages
 * @typedef {{ state: Runnable, owner: Owner, entry: Fields, lane: Fields[] }} Work a lane, and its first entry
 */

export class MemoryRunner {
  #store;
  /** @type {Map<string, { work: Work, controller: AbortController }>} by nameOf */
  #running = new Map();
  /** @type {Map<string, unknown>} the errors by token. Each entry fails only once in a run. */
  #failures = new Map();
  #wake = () => {};

  /** @param {MemoryStore} store */
  constructor(store) {
    this.#store = store;
  }

  /** Runs until nothing is due or running. If anything has failed, it then throws the first error. */
  async run() {
    // Look for new work after each write, and not only when a job ends. A running job may be waiting for work that its
    // own update has caused.
    const onWrite = () => this.#wake();
    this.#store.onWrite.add(onWrite);
    try {
      for (let round = 0; await this.#runRound(); round++) {
        if (round === ROUNDS_MAX) throw new RangeError(`work is still due after ${ROUNDS_MAX} rounds: does a job schedule itself without at?`);
      }
    } finally {
      this.#store.onWrite.delete(onWrite);
    }
    for (const error of this.#failures.values()) throw error;
  }

  /** Starts the work that is due, and waits until any work ends or writes. It returns false if nothing is running. */
  async #runRound() {
    let hasChanged = false;
    const { promise: changed, resolve } = Promise.withResolvers();
    this.#wake = () => {
      hasChanged = true;
      resolve(true);
    };
    const stored = await this.#findWork();
    if (hasChanged) return true; // the search has overlapped a change, so its result may be stale

    this.#abortCanceled(new Set(stored.map(({ entry }) => entry.t)));
    for (const work of stored) {
      if (this.#isDue(work) && this.#hasSlot(work)) this.#start(work);
    }
    return this.#running.size > 0 && changed;
  }

  async #findWork() {
    /** @type {Work[]} */
    const found = [];
    for (const [kind, state] of this.#store.runnables) {
      for await (const page of state.table.pages(kind)) {
        for (const { identity, column } of page) {
          const owner = { identity, epoch: TEST_EPOCH };
          const entries = splitHeader(identity, column).header.entries.map((entry) => entry.fields());
          for (const lane of lanesOf(entries)) found.push({ state, owner, entry: lane[0], lane });
        }
      }
    }
    return found;
  }

  /** @param {Set<string>} tokens that are stored */
  #abortCanceled(tokens) {
    for (const { work, controller } of this.#running.values()) {
      const token = work.entry.t;
      const isCanceled = !work.entry.to && !tokens.has(token) && !work.state.reports.finishing.has(token);
      if (isCanceled) controller.abort(new Error("the job was canceled, replaced or deleted"));
    }
  }

  /** @param {Work} work */
  #isDue(work) {
    const { state, entry } = work;
    const isKnown = entry.to !== undefined || state.jobs.has(entry.name); // as with the agent, an unknown job waits
    return isKnown && entry.at <= Date.now() && !this.#running.has(nameOf(work)) && !this.#failures.has(entry.t);
  }

  /** @param {Work} work */
  #hasSlot({ state, entry }) {
    if (entry.to) return true;
    const isAlike = (/** @type {Work} */ other) => other.state === state && !other.entry.to && other.entry.name === entry.name;
    const running = this.#running.values().filter(({ work }) => isAlike(work)).toArray();
    return running.length < (state.policies.get(entry.name)?.maxRunning ?? RUNNING_DEFAULT);
  }

  /** @param {Work} work */
  async #start(work) {
    const { state, owner, entry } = work;
    const controller = new AbortController();
    const attempt = (entry.tries ?? 0) + 1;
    this.#running.set(nameOf(work), { work, controller });
    const timeoutMs = entry.to ? undefined : state.policies.get(entry.name)?.timeoutMs;
    /** @type {Error | undefined} */
    let late;
    const timer = timeoutMs && setTimeout(() => {
      late = new DOMException(`the job has not finished within its timeout of ${timeoutMs} ms`, "TimeoutError");
      controller.abort(late);
    }, timeoutMs);
    try {
      await (entry.to ? this.#deliver(work, entry.to) : state.jobs.run(owner, entry.t, attempt, controller.signal, entry.traceparent));
    } catch (error) {
      if (late) await this.#fail(work, entry, new HandlerError(late));
      else if (!controller.signal.aborted) await this.#fail(work, entry, error);
    } finally {
      clearTimeout(timer);
      this.#running.delete(nameOf(work));
      this.#wake();
    }
  }

  /**
   * @param {Work} work
   * @param {Fields} entry that has failed
   * @param {unknown} error
   */
  async #fail({ state, owner }, { t, to, tries = 0 }, error) {
    this.#failures.set(t, error instanceof HandlerError ? error.cause : error);
    const [text] = describe(error).split("\n");
    // As with the agent, only the handler's own failure counts, and not a missing handler or receiver.
    const failures = error instanceof HandlerError ? tries + 1 : tries;
    const delay = to ? undefined : requestedDelayOf(error);
    const next = delay === undefined ? {} : { at: Date.now() + delay };
    await state.jobs.amend(owner, [{ t, tries: failures, error: text, ...next }]).catch(() => {}); // the test should see the first error
  }

  /**
   * Delivers the messages of a lane. In a unit test, no copy of a message can still be in flight, so the receiver
   * forgets the delivery records immediately.
   *
   * @param {Work} work
   * @param {string} to
   */
  async #deliver(work, to) {
    const { state, owner, lane } = work;
    const inbox = this.#store.runnables.get(kindOf(to))?.messages;
    if (!inbox) throw new TypeError(`${owner.identity} has a message for ${to}: open a State of that kind, with the option messages, on the same store`);
    const receiver = { identity: to, epoch: TEST_EPOCH };
    const from = owner.identity;

    const { applied, floor, error } = await inbox.receive(receiver, { from, messages: lane });
    if (applied > 0) {
      const arrived = lane.slice(0, applied);
      await state.jobs.amend(owner, arrived.map(({ t }) => ({ t, remove: true })));
      await inbox.receive(receiver, { from, messages: arrived, isForget: true });
    }
    if (floor) await state.jobs.amend(owner, lane.map(({ t }) => ({ t, stamp: floor + 1 })));
    if (error) await this.#fail(work, lane[applied], error);
  }
}

/** @param {Work} work */
function nameOf({ owner, entry }) {
  return `${owner.identity}\n${entry.to ?? entry.t}`;
}

/**
 * Groups a key's entries into lanes, which run concurrently. Each job has a lane of its own. All messages for one
 * receiver share a lane, which keeps them in order.
 *
 * @param {Fields[]} entries of one key
 */
function lanesOf(entries) {
  return Map.groupBy(entries, (entry) => entry.to ?? entry.t).values();
}
