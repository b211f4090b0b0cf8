// Runs one statement on the caller's pool, within a time limit, and makes sure that it has committed.

/** @import { Pool } from "../index.js" */
import { StateError } from "./error.js";
import { isMysqlPool, mysqlDriver } from "./mysql.js";
import { isPostgresPool, postgresDriver } from "./postgres.js";

/** Includes the wait for a connection. Without a limit, a hung statement would block its key for ever. */
const TIMEOUT_MS = 10_000;

/**
 * @typedef {"create" | "claim" | "load" | "write"} Statement
 * @typedef {string | bigint | null} Argument
 *
 * @typedef {object} Result
 * @property {(string | null)[] | undefined} row the first, as text, because a driver may round a BIGINT
 * @property {number} count of the changed rows
 * @property {boolean} isInTransaction
 *
 * @typedef {object} Connection
 * @property {(sql: string, args: Argument[]) => Promise<Result>} run
 * @property {() => void} release returns it to the pool
 * @property {() => void} close removes it from the pool
 *
 * @typedef {object} Driver
 * @property {Record<Statement, string>} statements
 * @property {string} missingTableCode
 * @property {() => Promise<Connection>} connect
 */

export class Database {
  #driver;

  /**
   * @param {Pool} pool
   * @param {string} table a valid name
   */
  constructor(pool, table) {
    if (isPostgresPool(pool)) {
      this.#driver = postgresDriver(pool, table);
    } else if (isMysqlPool(pool)) {
      this.#driver = mysqlDriver(pool, table);
    } else {
      // The caller's own transaction on a shared connection could roll back an acknowledged write.
      throw new TypeError("pass a pool, not a connection or a URL: write new pg.Pool(...), or mysql.createPool(...) of mysql2");
    }
  }

  /**
   * Never repeats a statement, because one that has failed may still take effect.
   *
   * @param {Statement} statement
   * @param {Argument[]} args
   */
  async run(statement, args) {
    const deadline = startDeadline();
    try {
      const connection = await this.#connect(deadline.expired);
      return await runAndRelease(connection, this.#driver.statements[statement], args, deadline.expired);
    } catch (cause) {
      throw new StateError(`the database has failed to ${statement}: ${describe(cause)}`, { cause });
    } finally {
      deadline.cancel();
    }
  }

  /** @param {any} error of run */
  isMissingTable(error) {
    return error.cause?.code === this.#driver.missingTableCode;
  }

  /** @param {Promise<never>} expired */
  async #connect(expired) {
    const connecting = this.#driver.connect();
    try {
      return await Promise.race([connecting, expired]);
    } catch (error) {
      // The pool may still deliver the connection.
      connecting.then((connection) => connection.release()).catch(() => {});
      throw error;
    }
  }
}

/**
 * @param {Connection} connection
 * @param {string} sql
 * @param {Argument[]} args
 * @param {Promise<never>} expired
 */
async function runAndRelease(connection, sql, args, expired) {
  let result;
  try {
    result = await Promise.race([connection.run(sql, args), expired]);
    // Rule 4: the statement has succeeded, but the pool's next user could still roll it back.
    if (result.isInTransaction) {
      throw new Error("the connection is in a transaction: turn autocommit on, and end each transaction before you release its connection");
    }
  } catch (error) {
    connection.close(); // it may be hung, or hold locks
    throw error;
  }
  connection.release();
  return result;
}

function startDeadline() {
  /** @type {NodeJS.Timeout} */
  let timer;
  /** @type {Promise<never>} */
  const expired = new Promise((_, reject) => {
    timer = setTimeout(() => reject(new Error(`no response within ${TIMEOUT_MS / 1000} s`)), TIMEOUT_MS);
  });
  return { expired, cancel: () => clearTimeout(timer) };
}

/**
 * If a host has several addresses, the error of a failed connection has only a code.
 *
 * @param {any} error
 */
function describe(error) {
  return error?.message || error?.code;
}
