// Runs one attempt of a job, and commits its result. The agent decides when, and how often.

/** @import { ChangeWithKey, Job, JobHandler } from "../index.js" */
/** @import { Changes, Edit, Row } from "./change.js" */
/** @import { Amendment, Entry } from "./header.js" */
/** @import { Keys } from "./keys.js" */
/** @import { Owner } from "./owner.js" */
/** @import { Reports } from "./reports.js" */
import { rejectNestedCall } from "./change.js";
import { HandlerError, notStored, StateError } from "./error.js";
import { keyOf } from "./owner.js";
import { untilAborted } from "./turns.js";

/** How long a result waits for the database. After that, its job runs again. */
const RESULT_KEPT_MS = 10 * 60_000;

/**
 * @typedef {ChangeWithKey<any> | undefined} Result
 * @typedef {{ owner: Owner, token: string, number: number, signal: AbortSignal, hasEnded: boolean }} Attempt
 *
 * @typedef {object} Parts what jobs and messages need of their State
 * @property {Keys} keys
 * @property {Changes} changes
 * @property {Reports} reports
 * @property {(owner: Owner, edit: Edit) => Promise<Row>} store like a request's change, which waits for onDeadline
 */

/** The row no longer has an attempt's token. */
class JobIsGone extends Error {}

export class Jobs {
  #handlers;
  #parts;
  /** @type {Map<string, { result: Result, timer: NodeJS.Timeout }>} those whose commit has failed, by token */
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
   * Returns once the result is committed, or the row lacks the token.
   *
   * @param {Owner} owner
   * @param {string} token
   * @param {number} number of the attempt, from 1
   * @param {AbortSignal} signal
   */
  async run(owner, token, number, signal) {
    /** @type {Attempt} */
    const attempt = { owner, token, number, signal, hasEnded: false };
    try {
      // A handler that ignores its signal must not hold up a move.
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
    const kept = this.#takeUncommitted(attempt.token);
    const entry = row.header.find(attempt.token);
    if (!entry) return;
    const result = kept ? kept.result : await this.#callHandler(attempt, entry, row);
    await this.#commit(attempt, result);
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
    // The job and its value are frozen, because a handler that modifies them would lose that change.
    /** @type {Job<any>} */
    const job = Object.freeze({
      key: keyOf(attempt.owner.identity),
      get value() {
        return (value ??= freezeAll(changes.valueOf(row)));
      },
      args,
      token: attempt.token,
      attempt: attempt.number,
      signal: attempt.signal,
      update: (/** @type {ChangeWithKey<any>} */ change) => {
        rejectNestedCall();
        return toleratingStateError(this.#update(attempt, change));
      },
    });
    try {
      return checkResult(name, await handler(job));
    } catch (error) {
      // Even a StateError, because each further attempt may repeat a costly side effect.
      throw new HandlerError(error);
    }
  }

  /**
   * Is job.update.
   *
   * @param {Attempt} attempt
   * @param {ChangeWithKey<any>} change
   */
  async #update(attempt, change) {
    const { changes, store } = this.#parts;
    const edit = changes.editOf(attempt.owner, change);
    const stored = await store(attempt.owner, (row) => {
      checkRunning(attempt);
      if (!row.header.find(attempt.token)) throw notStored(`this job of ${attempt.owner.identity} was canceled, replaced or deleted`);
      return edit(row);
    });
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
      // Any other error comes from the application, as from its option deadline.
      if (!(error instanceof StateError)) throw error instanceof HandlerError ? error : new HandlerError(error);
      if (!attempt.signal.aborted) this.#keepUncommitted(attempt.token, result);
      throw error;
    } finally {
      reports.finishing.delete(attempt.token);
    }
  }

  /**
   * Returns a row without the job, and with its result.
   *
   * @param {Attempt} attempt
   * @param {Result} result
   * @param {Row} row
   * @returns {Row}
   */
  #finish(attempt, result, row) {
    checkRunning(attempt);
    // The token decides, inside the write. The signal can come too late, and a new job can have the same id.
    const header = row.header.without((entry) => entry.token === attempt.token);
    if (header === row.header) throw new JobIsGone();
    const removed = { text: row.text, header };
    const finished = result ? this.#parts.changes.applyOfHandler(attempt.owner, result, removed) : removed;
    this.#parts.reports.finishing.add(attempt.token);
    return finished;
  }

  /**
   * The next attempt only commits, so an outage of the database repeats no side effect.
   *
   * @param {string} token
   * @param {Result} result
   */
  #keepUncommitted(token, result) {
    const timer = setTimeout(() => this.#uncommitted.delete(token), RESULT_KEPT_MS).unref();
    this.#uncommitted.set(token, { result, timer });
  }

  /** @param {string} token */
  #takeUncommitted(token) {
    const kept = this.#uncommitted.get(token);
    this.#uncommitted.delete(token);
    clearTimeout(kept?.timer);
    return kept;
  }
}

/**
 * A stream's callback cannot await the progress that it stores. A cancel or a move then refuses that
 * change, which must not end the process as an unhandled rejection. A caller that awaits it still gets the error.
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

/** @param {unknown} value parsed JSON */
function freezeAll(value) {
  if (typeof value === "object" && value !== null) Object.values(Object.freeze(value)).forEach(freezeAll);
  return value;
}

/**
 * The next attempt may be running, so a task that this one has left behind must not write.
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
  // It may be a new value, which nothing would store.
  throw new TypeError(
    `the job ${name} must return a change or nothing: write return (value, key) => { ... }. ` +
    `It has returned ${result === null ? "null" : `a value of the type ${typeof result}`}`,
  );
}
