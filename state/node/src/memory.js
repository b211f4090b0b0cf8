// The store for unit tests. It does what the SQL statements do, and all code above them stays the same.

/** @import { Text } from "./change.js" */
/** @import { Result, Statement } from "./database.js" */
/** @import { Runnable } from "./memory_runner.js" */

/** @typedef {{ epoch: bigint, version: bigint, text: Text }} Row */

/** No agent sends this epoch, because each of a cluster contains a log index, and is at least 4096. */
export const TEST_EPOCH = 1n;

/** @type {WeakMap<object, MemoryStore>} the store of each State that has one */
export const storesByState = new WeakMap();

/** A MemoryStore stands in for a pool. Its rows outlive a State, as those of a database do. */
export class MemoryStore {
  /** @type {Map<string, MemoryDatabase>} */
  #tables = new Map();
  /** @type {Map<string, Runnable>} by kind */
  runnables = new Map();
  /** @type {Set<() => void>} */
  onWrite = new Set();

  /** @param {string} table */
  databaseOf(table) {
    return this.#tables.getOrInsertComputed(table, () => new MemoryDatabase(this.onWrite));
  }
}

/** It uses no timer, so it also works under a fake clock. */
class MemoryDatabase {
  /** @type {Map<string, Row>} by identity */
  #rows = new Map();
  #onWrite;

  /** @param {Set<() => void>} onWrite */
  constructor(onWrite) {
    this.#onWrite = onWrite;
  }

  /**
   * @param {Statement} statement
   * @param {any[]} args
   * @returns {Promise<Result>}
   */
  async run(statement, args) {
    switch (statement) {
      case "claim":
        return { rows: [], count: this.#claim(args) };
      case "load":
        return { rows: this.#load(args), count: 0 };
      case "write":
        return { rows: [], count: this.#write(args) };
      case "list":
        return { rows: this.#list(args), count: 0 };
      case "describe":
        return { rows: [["text"]], count: 0 };
      case "create":
      case "identify":
      case "mark":
      case "versions":
      case "lock":
        return { rows: [], count: 0 };
    }
  }

  isMissingTable() {
    return false;
  }

  mayDependOnCaller() {
    return false;
  }

  /** @param {any[]} args */
  #claim([identity, epoch]) {
    // Behind an agent, this store would acknowledge writes and lose them in the next move or restart.
    if (epoch !== TEST_EPOCH) {
      throw new TypeError("the store in memory is only for tests, and takes only the headers of headersFor: behind berth agent, pass a pool");
    }
    if (this.#rows.has(identity)) return 0;
    this.#rows.set(identity, { epoch, version: 0n, text: null });
    return 1;
  }

  /** @param {any[]} args */
  #load([identity]) {
    const row = this.#rows.get(identity);
    return row ? [[String(row.epoch), String(row.version), row.text]] : [];
  }

  /** @param {any[]} args */
  #write([text, identity, epoch, version]) {
    const row = this.#rows.get(identity);
    if (!row || row.epoch !== epoch || row.version !== version) return 0;
    row.text = text;
    row.version += 1n;
    for (const listener of this.#onWrite) listener();
    return 1;
  }

  /** @param {any[]} args */
  #list([after, end, limit]) {
    const rows = [...this.#rows].filter(([identity]) => compareBytes(identity, after) > 0 && compareBytes(identity, end) < 0);
    rows.sort(([a], [b]) => compareBytes(a, b));
    return rows.slice(0, limit).map(([identity, row]) => [identity, row.text]);
  }
}

/**
 * @param {string} a
 * @param {string} b
 */
function compareBytes(a, b) {
  return Buffer.compare(Buffer.from(a), Buffer.from(b));
}
