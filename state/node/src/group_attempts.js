// Repeats a shared statement whose connection has broken or does not respond.
//
// Without groups, such a connection fails one call, so it must not fail all calls of a group. A repetition is safe:
// a claim and a load are idempotent, and a write has the version as its condition.

/** @import { Checkout } from "./database.js" */
/** @import { PendingRow } from "./group_queue.js" */
import { setTimeout as sleep } from "node:timers/promises";
import { TIMEOUT_MS } from "./database.js";
import { runShared, waitAtMost } from "./group_queue.js";
import { isLockTimeout, isRejection } from "./postgres_groups.js";

/** The first statement continues beside its repetition, so a database that is merely slow fails no row. */
const REPEAT_AFTER_MS = 1000;

/** The wait between two repetitions. It doubles each time. */
const BACKOFF_FIRST_MS = 5;
const BACKOFF_MAX_MS = 250;

/** A repetition can meet another connection that has broken at the same time. */
const FAILED_REPETITIONS_MAX = 3;

export class GroupAttempts {
  /** The rows without a result. */
  #open;
  #checkOut;
  /** @type {unknown} of the first statement whose outcome is unknown */
  #failure;
  /** Whether the database has rejected one of the statements. */
  wasRejected = false;

  /**
   * @param {PendingRow[]} group
   * @param {() => Promise<Checkout>} checkOut takes a connection for a repetition
   */
  constructor(group, checkOut) {
    this.#open = new Set(group);
    this.#checkOut = checkOut;
  }

  /**
   * Settles all rows. A row gets "alone" only if none of the statements can have changed it.
   *
   * @param {Checkout} checkout
   * @param {string} sql
   * @param {string} repeatedSql also succeeds for a row that the first statement has changed
   */
  async run(checkout, sql, repeatedSql) {
    const end = performance.now() + TIMEOUT_MS;
    let hasResponse = false;
    const first = this.#send(checkout, sql).then((status) => (hasResponse = status !== "failed"));
    await waitAtMost(first, REPEAT_AFTER_MS);

    let failures = 0;
    let backoff = BACKOFF_FIRST_MS;
    while (!hasResponse && failures < FAILED_REPETITIONS_MAX && performance.now() < end) {
      const status = await this.#checkOut().then((next) => this.#send(next, repeatedSql), () => "failed");
      if (status === "done") break;
      if (status === "failed") failures++;
      await sleep(backoff); // the lock may be that of the first statement
      backoff = Math.min(2 * backoff, BACKOFF_MAX_MS);
    }

    await first;
    for (const { resolve, reject } of this.#open) {
      if (this.#failure) reject(this.#failure);
      else resolve("alone");
    }
  }

  /**
   * Runs one statement for the open rows, and passes on their results.
   *
   * @param {Checkout} checkout
   * @param {string} sql
   * @returns {Promise<"done" | "locked" | "failed">} "locked" if a lock has kept the statement from a row
   */
  async #send(checkout, sql) {
    const group = [...this.#open];
    if (group.length === 0) {
      checkout.release();
      return "done";
    }
    let outcomes;
    try {
      outcomes = await runShared(checkout, { sql, isRejection }, group.map(({ args }) => args));
    } catch (error) {
      if (isLockTimeout(error)) return "locked";
      if (!isRejection(error)) {
        this.#failure ??= error;
        return "failed";
      }
      this.wasRejected = true;
      return "done";
    }
    for (const [i, outcome] of outcomes.entries()) {
      if (typeof outcome === "object" && this.#open.delete(group[i])) group[i].resolve(outcome);
    }
    return outcomes.includes("locked") ? "locked" : "done";
  }
}
