/** @import { Lease } from "./lease.js" */
/** @import { Held } from "./reports.js" */

/** The most requests that one activation of a serial kind admits, including the one that runs. */
const maxQueued = 1000;

/** The handler of a request was not started, so the request is safe to retry. */
export class NotHandledError extends Error {
  /** @param {"gone" | "busy"} reason After "gone", the caller has to look up the owner again. */
  constructor(reason) {
    super(reason === "gone" ? "this member is not the owner" : "the activation is busy");
    this.reason = reason;
  }
}

/** One epoch of an identity on this member. */
export class Activation {
  #lease;
  #serial;
  #stopping = new AbortController();
  /** @type {Set<Promise<unknown>>} The requests that are running or waiting. They never reject. */
  #requests = new Set();
  /** @type {Promise<unknown> | undefined} The latest of them. */
  #latest;
  /** Whether the cluster has accepted it and it has not stopped. Only the member sets it. */
  owned = false;
  /** @type {any} For the application, such as the state that prepare has loaded. */
  value;

  /**
   * @param {Held} held
   * @param {Lease} lease
   * @param {boolean} serial
   */
  constructor({ kind, key, epoch }, lease, serial = false) {
    this.kind = kind;
    this.key = key;
    /** The fencing token. Send it with each write. */
    this.epoch = epoch;
    this.#lease = lease;
    this.#serial = serial;
  }

  /** Aborted when the activation has to stop. It may still save its state if mayAct is true. */
  get signal() {
    return this.#stopping.signal;
  }

  /** Reads the clock. Call it immediately before each side effect. */
  mayAct() {
    return this.#lease.valid() && this.owned;
  }

  /**
   * Admits no more requests. The identity is released once the running ones have ended.
   * @param {unknown} reason
   */
  stop(reason) {
    this.#stopping.abort(reason);
  }

  /**
   * Runs a handler, and holds back the release until it has ended. It fails with NotHandledError
   * only if the handler was not started. For a serial kind, a handler must not wait for another
   * request to its own activation.
   * @template T
   * @param {(activation: Activation) => T | Promise<T>} handler
   * @returns {Promise<T>}
   */
  do(handler) {
    if (this.#serial && this.#requests.size >= maxQueued) return Promise.reject(new NotHandledError("busy"));
    const result = this.#handle(handler, this.#serial ? this.#latest : undefined);
    const ended = result.catch(() => {}).then(() => void this.#requests.delete(ended));
    this.#requests.add((this.#latest = ended));
    return result;
  }

  /** Waits for the requests that have been admitted. After a stop, call it before you save state. */
  async drained() {
    await Promise.all(this.#requests);
  }

  /**
   * @template T
   * @param {(activation: Activation) => T | Promise<T>} handler
   * @param {Promise<unknown> | undefined} predecessor
   */
  async #handle(handler, predecessor) {
    await predecessor;
    if (!this.mayAct() || this.signal.aborted) throw new NotHandledError("gone");
    try {
      return await handler(this);
    } catch (cause) {
      throw cause instanceof NotHandledError ? new Error(`a call of the handler failed: ${cause.message}`, { cause }) : cause;
    }
  }
}
