// The statements and connections of PostgreSQL, through pg.

/** @import { EventEmitter } from "node:events" */
/** @import { Connection, Driver } from "./database.js" */

/**
 * The parts of pg that this file uses.
 *
 * @typedef {EventEmitter & { connect(): Promise<Client> }} PostgresPool
 * @typedef {EventEmitter & ClientMethods} Client
 *
 * @typedef {object} ClientMethods
 * @property {(query: object) => Promise<{ rows: (string | null)[][], rowCount: number | null }>} query
 * @property {(destroy?: boolean) => void} release
 * @property {() => string} [getTransactionStatus]
 * @property {EventEmitter} [connection]
 */

const ignore = () => {};

/**
 * @param {any} pool
 * @returns {pool is PostgresPool}
 */
export function isPostgresPool(pool) {
  return typeof pool?.totalCount === "number" && typeof pool.connect === "function";
}

/**
 * @param {PostgresPool} pool
 * @param {string} table
 * @returns {Driver}
 */
export function postgresDriver(pool, table) {
  // The pool reports each idle connection that breaks, as in a restart of the database.
  // It has already dropped that connection, but without a listener the event would end the process.
  if (pool.listenerCount("error") === 0) pool.on("error", ignore);

  return {
    statements: {
      create: `CREATE TABLE IF NOT EXISTS "${table}"
        (identity TEXT COLLATE "C" PRIMARY KEY, epoch BIGINT NOT NULL, version BIGINT NOT NULL, value TEXT)`,
      claim: `INSERT INTO "${table}" AS stored (identity, epoch, version) VALUES ($1, $2, 0)
        ON CONFLICT (identity) DO UPDATE SET epoch = excluded.epoch WHERE stored.epoch < excluded.epoch`,
      load: `SELECT epoch::text, version::text, value::text FROM "${table}" WHERE identity = $1`,
      write: `UPDATE "${table}" SET value = $1, version = version + 1
        WHERE identity = $2 AND epoch = $3 AND version = $4`,
    },
    missingTableCode: "42P01",
    connect: async () => connectionOf(await pool.connect()),
  };
}

/**
 * @param {Client} client
 * @returns {Connection}
 */
function connectionOf(client) {
  client.on("error", ignore); // the query gets the error too
  return {
    async run(text, values) {
      // Older versions of pg have the transaction's status only in this event.
      let status;
      client.connection?.once("readyForQuery", (message) => (status = message.status));
      const { rows, rowCount } = await client.query({ text, values, rowMode: "array" });
      status = client.getTransactionStatus?.() ?? status;
      return { row: rows[0], count: rowCount ?? 0, isInTransaction: status === "T" };
    },
    release() {
      client.off("error", ignore);
      client.release();
    },
    close() {
      client.release(true);
    },
  };
}
