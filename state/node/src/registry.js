// Knows the States that are open in this process.
//
// Two States for the same rows would each keep copies. A read would miss the other's writes, without an error.

import { MemoryStore } from "./memory.js";

/** @type {WeakMap<object, Set<string>>} the tables and kinds that each pool has a State for */
const namesByPool = new WeakMap();

/** @type {Map<string, number>} how many pools have a State for a table and kind */
const poolCounts = new Map();

/**
 * Reserves a table and kind for a State, and returns the function that frees them.
 *
 * @param {object} pool
 * @param {string} table
 * @param {string} kind
 */
export function reserveName(pool, table, kind) {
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
