// Runs one attempt of a job, and commits its result. The agent decides when an attempt starts, and how long to wait
// after a failure.

/** @import { ChangeWithKey, Job, JobHandler } from "../index.js" */
/** @import { Changes, Edit, Row } from "./change.js" */
/** @import { Amendment, Entry } from "./header.js" */
/** @import { Keys } from "./keys.js" */
/** @import { Owner } from "./owner.js" */
/** @import { Reports } from "./reports.js" */
import { decodeArgs } from "./args.js";
import { rejectNestedCall } from "./change.js";
import { HandlerError, notStored, StateError } from "./error.js";
import { idempotencyKeyOf } from "./header.js";
import { keyOf } from "./owner.js";
import { untilAborted } from "./deadline_lock.js";

/**
 * How long a result is kept after its commit has failed. Each failure of the database renews that time. A further
 * rejection of the value does not, because the result may never become storable. The job must then run again, so
 * that it can give up.
 */
const RESULT_KEPT_MS = 10 * 60_000;

/**
 * @typedef {ChangeWithKey<any> | undefined} Result
 *
 * @typedef {object} Attempt
 * @property {Owner} owner
 * @property {string} token
 * @property {number} number
 * @property {AbortSignal} signal
 * @property {string | undefined} traceparent
 * @property {boolean} hasEnded
 * @property {boolean} isRefused
 *
 * @typedef {object} Parts what jobs and messages need of their State
 * @property {Keys} keys
 * @property {Changes} changes
 * @property {Reports} reports
 * @property {(owner: Owner, edit: Edit) => Promise<Row>} store stores an edit, and like a request's change waits while onDeadline runs
 */

/** Is thrown if the row no longer contains a job's token: the job was canceled, replaced or deleted. */
class JobIsGone extends Error {}

export class Jobs {
  #handlers;
  #parts;
  /** @type {Map<string, { result: Result, timer: NodeJS.Timeout }>} the results whose commit has failed, by token */
  #uncommitted = new Map();

  /**
   * @param {ReadonlyMap<string, JobHandler<any>>} handlers
   * @param {Parts} parts
   */
  constructor(handlers, parts) {
    this.#handlers = handlers;
    this.#parts = parts;
  }

  /** @param {string} name */
  has(name) {
    return this.#handlers.has(name);
  }

  /**
   * Runs one attempt. It returns once the result is committed, or once it finds that the job is no longer stored.
   *
   * @param {Owner} owner
   * @param {string} token
   * @param {number} number of the attempt, from 1
   * @param {AbortSignal} signal
   * @param {string} [traceparent] the span of the attempt
   */
  async run(owner, token, number, signal, traceparent) {
    /** @type {Attempt} */
    const attempt = { owner, token, number, signal, traceparent, hasEnded: false, isRefused: false };
    try {
      // The key cannot move until this call has replied, so do not wait for a handler that ignores its signal.
      await Promise.race([this.#runAndCommit(attempt), untilAborted(signal)]);
    } finally {
      attempt.hasEnded = true;
    }
  }

  /**
   * @param {Owner} owner
   * @param {Amendment[]} amendments
   */
  async amend(owner, amendments) {
    await this.#parts.keys.call(owner, ({ text, header }) => ({ text, header: header.amended(amendments) }), "agent");
  }

  /** @param {Attempt} attempt */
  async #runAndCommit(attempt) {
    const row = await this.#parts.keys.call(attempt.owner, undefined, "agent");
    attempt.signal.throwIfAborted();
    const entry = row.header.find(attempt.token);
    if (entry) {
      const kept = this.#uncommitted.get(attempt.token);
      const result = kept ? kept.result : await this.#callHandler(attempt, entry, row);
      // A job that was told to stop may have returned early, so its result must not be kept for the next attempt.
      checkRunning(attempt);
      await this.#commit(attempt, result);
    }
    this.#dropUncommitted(attempt.token);
  }

  /**
   * @param {Attempt} attempt
   * @param {Entry} entry
   * @param {Row} row
   * @returns {Promise<Result>}
   */
  async #callHandler(attempt, entry, row) {
    const { name, args } = entry.fields();
    const handler = this.#handlers.get(name);
    if (!handler) throw notStored(`this release has no job ${name}`);
    const { changes } = this.#parts;
    /** @type {unknown} */
    let value;
    // The job and its value are frozen, so that a handler which modifies them gets an error. Nothing would store that
    // change.
    /** @type {Job<any>} */
    const job = Object.freeze({
      key: keyOf(attempt.owner.identity),
      get value() {
        return (value ??= freezeAll(changes.valueOf(row)));
      },
      args: argsOfJob(args),
      token: idempotencyKeyOf(attempt.token),
      attempt: attempt.number,
      signal: attempt.signal,
      traceparent: attempt.traceparent,
      update: (/** @type {ChangeWithKey<any>} */ change) => {
        rejectNestedCall();
        return toleratingStateError(this.#update(attempt, change));
      },
    });
    try {
      return checkResult(name, await handler(job));
    } catch (error) {
      // After a HandlerError, the agent waits longer than in an outage. That is right even if the handler has thrown a
      // StateError, because each further attempt may repeat a costly side effect.
      throw new HandlerError(error);
    }
  }

  /**
   * Implements job.update. The change is stored only while this attempt is running, and the row still contains its job.
   *
   * @param {Attempt} attempt
   * @param {ChangeWithKey<any>} change
   */
  async #update(attempt, change) {
    const { changes, reports, store } = this.#parts;
    const edit = changes.editOf(attempt.owner, change, "handler", attempt.traceparent);
    const stored = await store(attempt.owner, (row) => {
      checkRunning(attempt);
      if (!row.header.find(attempt.token)) throw notStored(`this job of ${attempt.owner.identity} was canceled, replaced or deleted`);
      return edit(row);
    });
    reports.afterUpdate(attempt.owner, attempt.token);
    return changes.valueOf(stored);
  }

  /**
   * @param {Attempt} attempt
   * @param {Result} result
   */
  async #commit(attempt, result) {
    const { reports, store } = this.#parts;
    try {
      await store(attempt.owner, (row) => this.#finish(attempt, result, row));
    } catch (error) {
      if (error instanceof JobIsGone) return;
      if (attempt.isRefused) this.#dropUncommitted(attempt.token);
      else if (error instanceof StateError || !this.#uncommitted.has(attempt.token)) this.#keepUncommitted(attempt.token, result);
      // A StateError means that the write has failed. Any other error comes from the application's code, for example
      // from its option deadline.
      throw error instanceof StateError || error instanceof HandlerError ? error : new HandlerError(error);
    } finally {
      reports.finishing.delete(attempt.token);
    }
  }

  /**
   * Returns the row without the job, and with the job's result applied. One write stores both, so the result is applied
   * only once.
   *
   * @param {Attempt} attempt
   * @param {Result} result
   * @param {Row} row
   * @returns {Row}
   */
  #finish(attempt, result, row) {
    checkRunning(attempt);
    // Check here, inside the write, that the job is still stored, because the signal for a canceled job can arrive too
    // late. Compare the token and not the id, because a job that has replaced this one has the same id.
    const header = row.header.without((entry) => entry.token === attempt.token);
    if (header === row.header) throw new JobIsGone();
    const removed = { text: row.text, header };
    const change = result && notingRefusal(attempt, result);
    const finished = change ? this.#parts.changes.applyOfHandler(attempt.owner, change, removed, attempt.traceparent) : removed;
    this.#parts.reports.finishing.add(attempt.token);
    return finished;
  }

  /**
   * Keeps a result whose commit has failed. The job's next attempt then only repeats the change and its write. So
   * neither an outage of the database nor a full value repeats a side effect.
   *
   * @param {string} token
   * @param {Result} result
   */
  #keepUncommitted(token, result) {
    this.#dropUncommitted(token);
    const timer = setTimeout(() => this.#uncommitted.delete(token), RESULT_KEPT_MS).unref();
    this.#uncommitted.set(token, { result, timer });
  }

  /** @param {string} token */
  #dropUncommitted(token) {
    clearTimeout(this.#uncommitted.get(token)?.timer);
    this.#uncommitted.delete(token);
  }
}

/**
 * Sets isRefused if a result's change throws. Such a result is not kept: the change may have found it outdated, and only
 * the handler can compute a new one.
 *
 * @param {Attempt} attempt
 * @param {ChangeWithKey<any>} change
 * @returns {ChangeWithKey<any>}
 */
function notingRefusal(attempt, change) {
  /** @type {ChangeWithKey<any>} */
  const noting = (value, key) => {
    try {
      return change(value, key);
    } catch (error) {
      attempt.isRefused = true;
      throw error;
    }
  };
  return Object.defineProperty(noting, "length", { value: change.length }); // which decides whether it gets a key
}

/**
 * Keeps a StateError of job.update from becoming an unhandled rejection, which would end the process. A job may store
 * its progress from a stream's callback, which cannot await, and that update fails once the job is canceled or its key
 * moves. A caller that does await the update still gets the error.
 *
 * @template T
 * @param {Promise<T>} update
 */
function toleratingStateError(update) {
  /** @type {Promise<T>} */
  const result = update.catch((error) => {
    if (error instanceof StateError) result.catch(() => {});
    throw error;
  });
  return result;
}

/** @param {string | undefined} text */
function argsOfJob(text) {
  try {
    return decodeArgs(text);
  } catch (error) {
    throw new HandlerError(error); // this is no outage, so it gets the long backoff
  }
}

/** @param {unknown} value parsed JSON */
function freezeAll(value) {
  if (typeof value === "object" && value !== null) Object.values(Object.freeze(value)).forEach(freezeAll);
  return value;
}

/**
 * Throws if an attempt has ended, or was told to stop. The handler may have left a task behind, which must not write,
 * because the next attempt may already be running.
 *
 * @param {Attempt} attempt
 */
function checkRunning({ owner, signal, hasEnded }) {
  if (hasEnded || signal.aborted) throw notStored(`this attempt of a job of ${owner.identity} has ended, or was told to stop`);
}

/**
 * @param {string} name of the job
 * @param {unknown} result
 * @returns {Result}
 */
function checkResult(name, result) {
  if (result === undefined || typeof result === "function") return /** @type {Result} */ (result);
  // The handler may have returned the key's new value, and would expect it to be stored.
  throw new TypeError(
    `the job ${name} must return a change or nothing: write return (value, key) => { ... }. ` +
    `It has returned ${result === null ? "null" : `a value of the type ${typeof result}`}`,
  );
}
