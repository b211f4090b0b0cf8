// Knows the States that are open in this process.

/** @import { Turns } from "./turns.js" */
import { MemoryStore } from "./memory.js";

/** @type {WeakMap<object, Set<string>>} the tables and kinds that each pool has a State for */
const namesByPool = new WeakMap();

/** @type {Map<string, number>} how many pools have a State for a table and kind */
const poolCounts = new Map();

/** @type {Map<string, { table: string, turns: Turns }[]>} the States with a deadline by their kind, the latest last */
const timedByKind = new Map();

/**
 * Adds a State, and returns the function that removes it.
 *
 * @param {object} pool
 * @param {string} table
 * @param {string} kind
 * @param {Turns | undefined} turns only with a deadline
 * @returns {() => void}
 */
export function register(pool, table, kind, turns) {
  if (!turns) return reserveName(pool, table, kind);

  const timed = timedByKind.get(kind) ?? [];
  // The hook's response for one table would end the alarm of the other.
  if (timed.some((other) => other.table !== table)) {
    throw new TypeError(`the kind ${kind} already has a deadline in another table, and a key has only one alarm`);
  }
  const freeName = reserveName(pool, table, kind);
  const entry = { table, turns };
  timed.push(entry);
  timedByKind.set(kind, timed);
  return () => {
    timed.splice(timed.indexOf(entry), 1);
    freeName();
  };
}

/**
 * Returns the turns of the latest State of a kind, because each test may open a new one and close none.
 *
 * @param {string} kind
 */
export function turnsOf(kind) {
  return timedByKind.get(kind)?.at(-1)?.turns;
}

/**
 * Reserves a table and kind for a State, and returns the function that frees them.
 * Two States for the same rows would each keep copies, and a read would miss the other's writes.
 *
 * @param {object} pool
 * @param {string} table
 * @param {string} kind
 */
function reserveName(pool, table, kind) {
  const name = `${table}/${kind}`;
  const names = namesByPool.get(pool) ?? new Set();
  if (names.has(name)) {
    throw new TypeError(`the kind ${kind} already has a State in ${table}: open it once and share it, or use another table`);
  }
  namesByPool.set(pool, names.add(name));
  if (pool instanceof MemoryStore) {
    return () => names.delete(name); // no other store has its rows
  }

  // The other pool may reach another database, so this is no error.
  if (countPools(name, 1) > 1) {
    process.emitWarning(
      `the kind ${kind} already has a State in ${table}, on another pool: if both use one database, ` +
      "their reads are stale. Open it once and share it, or close the first",
      "StateWarning",
    );
  }
  return () => {
    names.delete(name);
    countPools(name, -1);
  };
}

/**
 * Changes the number of pools that have a name, and returns it.
 *
 * @param {string} name
 * @param {1 | -1} change
 */
function countPools(name, change) {
  const count = (poolCounts.get(name) ?? 0) + change;
  if (count === 0) poolCounts.delete(name);
  else poolCounts.set(name, count);
  return count;
}
