// Collects the rows that queue behind a statement, so that they can share the next one.

/** @import { Argument, Database, Checkout, Result, Shared, Statement } from "./database.js" */
import { AsyncResource } from "node:async_hooks";
import { setImmediate as nextTurn } from "node:timers/promises";
import { VALUE_LENGTH_MAX } from "./postgres_groups.js";

const ROWS_MAX = 256;

/** How long a statement may hold up the next, as it does on a dead connection. */
const STALL_MS = 20;

/** A shared statement belongs to no request, so it runs in the context in which this module was loaded. */
export const noCaller = new AsyncResource("berth-state");

/**
 * What a group has done with a row. Unless that is a result, the row is unchanged:
 *
 *   alone   it needs its own statement
 *   locked  another transaction has a lock that it needs
 *
 * @typedef {Result | "alone" | "locked"} Outcome
 *
 * @typedef {object} PendingRow
 * @property {Argument[]} args of its own statement
 * @property {(outcome: Outcome) => void} resolve
 * @property {(error: unknown) => void} reject
 *
 * @typedef {object} Sender settles the rows of a group. Neither method may throw.
 * @property {(group: PendingRow[], checkout: Checkout) => Promise<void>} runGroup
 * @property {(group: PendingRow[], error: unknown, waitedMs: number) => void} onNoConnection
 */

/** A GroupQueue is for one kind of statement. A key has only one at a time, so a group has no row twice. */
export class GroupQueue {
  #database;
  #statement;
  #sender;
  /** @type {PendingRow[]} those for which no connection is requested yet */
  #waiting = [];
  /** @type {Set<PendingRow>} those that are in no statement yet, the oldest first */
  #unsent = new Set();
  #isDraining = false;
  /** @type {Promise<void> | undefined} a statement of bypass, until it ends or a group waits for it */
  #bypassing;
  /** The last statement had several rows, so the next probably has too. */
  #wasShared = false;

  /**
   * @param {Database} database
   * @param {Statement} statement
   * @param {Sender} sender
   */
  constructor(database, statement, sender) {
    this.#database = database;
    this.#statement = statement;
    this.#sender = sender;
  }

  /**
   * Runs a row's own statement immediately, if the row would probably not share one. Later rows queue behind it.
   *
   * @param {Argument[]} args
   */
  bypass(args) {
    if (this.#isDraining || this.#bypassing || this.#wasShared) return undefined;
    const running = this.#database.run(this.#statement, args);
    const onEnd = () => {
      if (this.#bypassing === ended) this.#bypassing = undefined;
    };
    const ended = running.then(onEnd, onEnd);
    this.#bypassing = ended;
    return running;
  }

  /**
   * @param {Argument[]} args
   * @returns {Promise<Outcome>}
   */
  join(args) {
    if (!this.#isDraining) this.#drain();
    return new Promise((resolve, reject) => {
      const row = { args, resolve, reject };
      this.#waiting.push(row);
      this.#unsent.add(row);
    });
  }

  /** A row waits only for the previous statement, and never for others to arrive. */
  async #drain() {
    this.#isDraining = true;
    if (this.#bypassing) await waitAtMost(this.#bypassing, STALL_MS);
    this.#bypassing = undefined;
    do {
      await nextTurn(); // the requests that have already arrived can join
      const own = this.#waiting.splice(0, ROWS_MAX);
      if (own.some((row) => this.#unsent.has(row))) await waitAtMost(this.#send(own), STALL_MS);
    } while (this.#waiting.length > 0);
    this.#isDraining = false;
  }

  /**
   * Takes a connection, and only then chooses the rows. So groups grow while slow commits keep the pool busy.
   *
   * @param {PendingRow[]} own they depend on this connection, unless another statement has taken them
   */
  async #send(own) {
    const begin = performance.now();
    let checkout;
    try {
      checkout = await this.#database.checkOut(this.#statement);
    } catch (error) {
      this.#sender.onNoConnection(this.#take(own, ROWS_MAX), error, performance.now() - begin);
      return;
    }
    const first = this.#take(own, ROWS_MAX);
    const group = [...first, ...this.#take(this.#unsent, ROWS_MAX - first.length)];
    if (group.length === 0) return checkout.release();
    this.#wasShared = group.length > 1;
    await this.#sender.runGroup(group, checkout);
  }

  /**
   * Returns the given rows that are in no statement yet, and keeps other statements from taking them.
   *
   * @param {Iterable<PendingRow>} rows
   * @param {number} countMax
   */
  #take(rows, countMax) {
    const taken = [];
    for (const row of rows) {
      if (taken.length === countMax) break;
      if (this.#unsent.delete(row)) taken.push(row);
    }
    return taken;
  }
}

/**
 * Runs a shared statement once, and returns an outcome for each row.
 *
 * @param {Checkout} checkout
 * @param {Shared} shared
 * @param {Argument[][]} rows
 */
export async function runShared(checkout, shared, rows) {
  // As strings, because JSON has no bigint. In an array, undefined becomes null.
  const input = JSON.stringify(rows.map((args) => args.map((arg) => arg?.toString())));
  const result = await checkout.run([input], shared);

  /** @type {Outcome[]} */
  const outcomes = rows.map(() => "locked");
  for (const [position, isDone, ...columns] of result.rows) {
    outcomes[Number(position) - 1] = isDone === "true" ? { rows: [columns], count: 1 } : "alone";
  }
  return outcomes;
}

/** @param {Argument} argument */
export function isLarge(argument) {
  return typeof argument === "string" && argument.length > VALUE_LENGTH_MAX;
}

/**
 * @param {Promise<unknown>} work which never rejects
 * @param {number} ms
 * @returns {Promise<void>}
 */
export function waitAtMost(work, ms) {
  return new Promise((resolve) => {
    const timer = setTimeout(resolve, ms);
    work.then(() => {
      clearTimeout(timer);
      resolve();
    });
  });
}
