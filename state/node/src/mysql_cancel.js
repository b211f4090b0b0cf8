// Cancels a statement that MySQL or MariaDB is still running.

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
 * @param {{ query(sql: string): Promise<any[]> }} killer
 * @param {number} threadId
 * @param {string} table a valid name
 */
async function kill(killer, threadId, table) {
  // After a failover, the same number may belong to a connection of another program.
  const [threads] = await killer.query(`SELECT id FROM information_schema.PROCESSLIST
    WHERE id = ${threadId} AND id <> CONNECTION_ID() AND LOCATE('\`${table}\`', info) > 0`);
  if (threads.length > 0) await killer.query(`KILL QUERY ${threadId}`);
}
