// The table that a State has opened: its ID, and the reads that claim no row.
//
// The table may be dropped and created again, or the database's name may lead to another server. So behind an agent, each
// claim has the table's ID as its condition.

/** @import { Database } from "./database.js" */
/** @import { Stored } from "./history.js" */
import { AsyncLocalStorage } from "node:async_hooks";
import { randomBytes } from "node:crypto";
import { notStored } from "./error.js";

/** @typedef {<R>(run: () => R) => R} InContext runs a function in some caller's context */

/** The row whose version is the ID of the table, as in Go. No identity lacks a slash. */
export const ID_ROW = "berth-table-id";

/** Limits the rows of one statement. */
const VERSION_ROWS_MAX = 500;

export class OwnTable {
  /** Shows whether two pools or processes reach the same table. It is empty if there is none. */
  id = "";
  /** @type {InContext} for the context of State.open, which a pool may need for its tenant */
  inContext = AsyncLocalStorage.snapshot();
  #database;
  #isChecked;

  /**
   * @param {Pick<Database, "run" | "mayDependOnCaller">} database
   * @param {boolean} isChecked false in a test or a script, which may empty its table at any time
   */
  constructor(database, isChecked) {
    this.#database = database;
    this.#isChecked = isChecked;
  }

  /** Sets the ID, and first inserts one if there is none. */
  async identify() {
    this.id = await this.#readId();
    if (this.id) return;
    const random = randomBytes(8).readBigUInt64BE() >> 11n; // Go's fits a JavaScript number too
    await this.#database.run("mark", [ID_ROW, random || 1n]).catch(() => {}); // the next read shows the outcome
    this.id = await this.#readId();
    if (!this.id) process.emitWarning(`cannot add the row ${ID_ROW}, so no check can tell this table from another`, "StateWarning");
  }

  async #readId() {
    const { rows } = await this.#database.run("identify", [ID_ROW]);
    const id = rows[0]?.[0] ?? "0";
    return BigInt(id) > 0n ? id : "";
  }

  /** The last argument of a claim: the ID that the table must have, or zero for any. */
  get requiredId() {
    return this.#isChecked ? BigInt(this.id) : 0n;
  }

  /** Reports whether a statement of the caller reaches the table. */
  async isReached() {
    return !this.id || (await this.#readId()) === this.id;
  }

  /**
   * Follows a claim with an ID that has not reached its row. It throws if the table is gone, and returns true if the claim
   * should be repeated: the pool can tell its callers apart, and still reaches the table for the caller of State.open.
   */
  async allowTenants() {
    if (await this.isReached()) return false;
    if (this.#database.mayDependOnCaller() && (await this.inContext(() => this.isReached()))) {
      this.#isChecked = false;
      return true;
    }
    throw notStored(
      `the table has been dropped or replaced since this process opened it with the ID ${this.id}: ` +
      "restore it, or restart this instance, which then names the berth kind accept-table that accepts the new table",
    );
  }

  /** Returns what inContext is for the caller, if the pool may choose a table by that. */
  captureContext() {
    return this.#database.mayDependOnCaller() ? AsyncLocalStorage.snapshot() : undefined;
  }

  /**
   * Returns how far each of the rows has come, if it exists. A replica may give the result.
   *
   * @param {string[]} identities
   * @param {InContext} inContext
   */
  async readVersions(identities, inContext = this.inContext) {
    /** @type {Map<string, Stored>} */
    const found = new Map();
    for (let i = 0; i < identities.length; i += VERSION_ROWS_MAX) {
      const { rows } = await inContext(() => this.#database.run("versions", identities.slice(i, i + VERSION_ROWS_MAX)));
      for (const [identity, ...columns] of rows) found.set(String(identity), storedOf(columns));
    }
    return found;
  }

  /**
   * Reads a row with a lock. A replica refuses that, and a proxy sends it to the primary. So the result lacks no commit that
   * the database still has.
   *
   * @param {string} identity
   */
  async readFromPrimary(identity) {
    const { rows: [row] } = await this.#database.run("lock", [identity]);
    return row && { ...storedOf(row), column: row[2] };
  }
}

/**
 * @param {(string | null)[]} columns
 * @returns {Stored}
 */
export function storedOf([epoch, version]) {
  return { epoch: BigInt(epoch ?? 0), version: BigInt(version ?? 0) };
}
