// Knows the States that are open in this process, and refuses one that would disturb another.

/** @import { DeadlineLock } from "./deadline_lock.js" */
import { MemoryStore } from "./memory.js";

/**
 * @typedef {object} Entry
 * @property {object} pool
 * @property {string} table its name
 * @property {string} tableId empty in memory, or if the table has none
 * @property {string} kind
 * @property {DeadlineLock | undefined} deadlineLock only with a deadline
 * @property {boolean} hasAlarms whether it has a deadline, jobs or messages
 */

/** @type {WeakMap<object, Set<string>>} the tables and kinds that each pool has a State for */
const namesByPool = new WeakMap();

/** @type {Set<string>} the same for all pools, with each table's ID */
export const namesWithId = new Set();

/** @type {Set<Entry>} the States with alarms */
const timed = new Set();

/**
 * Adds a State, and returns the function that removes it.
 *
 * @param {Entry} entry
 * @returns {() => void}
 */
export function register(entry) {
  const { pool, table, tableId, kind, hasAlarms } = entry;
  const name = `${table}/${kind}`;
  const nameWithId = `${name}/${tableId}`;
  const names = namesByPool.getOrInsertComputed(pool, () => new Set());

  // Each would keep copies, and a read would miss the other's writes.
  if (names.has(name) || namesWithId.has(nameWithId)) {
    throw new TypeError(`the kind ${kind} already has a State in ${table}: open it once and share it, close the first, or use another table`);
  }
  // The one that lacks a key's deadline or jobs would end the other's alarm.
  if (hasAlarms && [...timed].some((other) => sharesAlarms(entry, other))) {
    throw new TypeError(`the kind ${kind} already has a deadline in another table, or jobs or messages, and a key has only one alarm`);
  }

  names.add(name);
  if (tableId) namesWithId.add(nameWithId);
  if (hasAlarms) timed.add(entry);
  return () => {
    names.delete(name);
    namesWithId.delete(nameWithId);
    timed.delete(entry);
  };
}

/**
 * A store in memory stands in for the database, and each test may open one and close none.
 *
 * @param {Entry} a
 * @param {Entry} b
 */
function sharesAlarms(a, b) {
  const isStandIn = a.table === b.table && (a.pool instanceof MemoryStore || b.pool instanceof MemoryStore);
  return a.kind === b.kind && !isStandIn;
}

/**
 * Returns the DeadlineLock of the State of a kind that was last opened or called, which is that of the running test.
 *
 * @param {string} kind
 */
export function deadlineLockOf(kind) {
  const candidates = [...timed].flatMap((entry) => (entry.kind === kind && entry.deadlineLock) || []);
  return candidates.sort((a, b) => a.lastUse - b.lastUse).at(-1);
}
