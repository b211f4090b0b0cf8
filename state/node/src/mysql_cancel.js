// Cancels a statement that MySQL or MariaDB is still running.

/** @typedef {{ query(sql: string): Promise<any[]> }} Killer */

const TIMEOUT_MS = 2000;

/**
 * Kills a connection's statement, and returns when the server has responded, or after a timeout.
 *
 * That takes a connection outside the pool, whose own may all be waiting for the same lock.
 *
 * @param {any} connection of a pool of mysql2, with callbacks
 * @param {string} table
 * @returns {Promise<void>}
 */
export async function killStatement(connection, table) {
  const { config, threadId } = connection;
  const killer = new connection.constructor(null, { config });
  const { promise: failed, reject } = Promise.withResolvers();
  killer.on("error", reject);
  const timer = setTimeout(reject, TIMEOUT_MS);
  try {
    await Promise.race([kill(killer.promise(), Number(threadId), table), failed]);
  } finally {
    clearTimeout(timer);
    killer.destroy();
  }
}

/**
 * @param {Killer} killer
 * @param {number} threadId
 * @param {string} table a valid name
 */
async function kill(killer, threadId, table) {
  // After a failover, the same number may belong to a connection of another program.
  const [threads] = await killer.query(`SELECT id FROM ${await processListOf(killer)}
    WHERE id = ${threadId} AND id <> CONNECTION_ID() AND LOCATE('\`${table}\`', info) > 0`);
  if (threads.length > 0) await killer.query(`KILL QUERY ${threadId}`);
}

/**
 * Returns the table of the server's connections. Both tables show a user's own connections without any privilege.
 *
 * MySQL has deprecated the table in information_schema, and with it SHOW PROCESSLIST. But MariaDB lacks the table that
 * replaces it, and in MySQL that table is empty if the performance schema is off.
 *
 * @param {Killer} killer
 */
async function processListOf(killer) {
  const preferred = "performance_schema.processlist";
  const [ownThreads] = await killer.query(`SELECT id FROM ${preferred} WHERE id = CONNECTION_ID()`).catch(() => [[]]);
  return ownThreads.length > 0 ? preferred : "information_schema.PROCESSLIST";
}
