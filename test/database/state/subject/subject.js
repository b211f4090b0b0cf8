// Usage: node subject.js DRIVER
//
// Reads orders as lines of JSON, starts each immediately, and prints its result when it ends.
import { createInterface } from "node:readline";
import mysql from "mysql2";
import pg from "pg";
import { State } from "berth-state";
import * as basics from "./actions.js";
import * as deadlines from "./deadlines.js";
import * as groups from "./groups.js";
import * as jobs from "./jobs.js";
import * as shapes from "./shapes.js";

/**
 * @typedef {{ port: number, user: string, table: string, kind: string, variant: string, options?: any }} Target
 *
 * @typedef {object} Session what each action gets, beside its headers and its argument
 * @property {any} pool
 * @property {any} state
 * @property {string} table
 * @property {string} kind
 * @property {any} initial
 * @property {any} options
 * @property {any} notes what a variant keeps for its actions
 *
 * @typedef {(session: Session, target: Target) => void | Promise<void>} Variant modifies a session before its State opens
 */

const actions = { ...basics.actions, ...deadlines.actions, ...groups.actions, ...jobs.actions, ...shapes.actions };
const variants = { ...basics.variants, ...deadlines.variants, ...groups.variants, ...jobs.variants, ...shapes.variants };

class OlderClient extends pg.Client {
  getTransactionStatus = /** @type {any} */ (undefined);
}

/** @param {string} text */
const toLatin1 = (text) => Buffer.from(text).toString("latin1");

/** @type {mysql.TypeCast} applications add this for TEXT columns, which mysql2 also reports as BLOB */
const blobAsString = (column, next) => (column.type.endsWith("BLOB") ? column.string() : next());

/** @type {Record<string, (target: Target) => any>} */
const createPool = {
  pg({ port, user, variant }) {
    return new pg.Pool({
      host: "127.0.0.1", port, user, database: "postgres",
      max: variant === "one-connection" ? 1 : 10,
      Client: variant === "older-driver" ? OlderClient : pg.Client,
      query_timeout: variant === "query-timeout" ? 5000 : undefined,
      types: variant === "own-decoder" ? { getTypeParser: () => toLatin1 } : undefined,
    });
  },
  mysql2({ port, user, variant }) {
    const unusual = { charset: "latin1", flags: ["-FOUND_ROWS"], nestTables: true };
    const pool = mysql.createPool({
      host: "127.0.0.1", port, user, database: "test",
      connectionLimit: variant === "one-connection" ? 1 : 10,
      ...(variant === "unusual-settings" ? unusual : {}),
      ...(variant === "own-decoder" ? { typeCast: blobAsString } : {}),
    });
    if (variant === "no-autocommit") pool.on("connection", (connection) => connection.query("SET autocommit = 0"));
    return variant === "unusual-settings" ? pool : pool.promise();
  },
};

const sessions = new Map();

/** @param {{ session: string, action: string, headers: Record<string, string>, arg: any }} order */
async function run({ session, action, headers, arg }) {
  if (action === "open") {
    sessions.set(session, await newSession(arg));
  } else if (action === "reopen") {
    await openState(sessions.get(session));
  } else {
    return actions[action]({ ...sessions.get(session), headers, arg });
  }
}

/** @param {Target} target */
async function newSession(target) {
  const { table, kind, options } = target;
  const pool = createPool[process.argv[2]](target);
  /** @type {Session} */
  const session = { pool, state: undefined, table, kind, initial: { items: [] }, options: { table, ...options }, notes: {} };
  await variants[target.variant]?.(session, target);
  await openState(session);
  return session;
}

/** @param {Session} session */
async function openState(session) {
  session.state = await State.open(session.pool, session.kind, session.initial, session.options);
}

for await (const line of createInterface({ input: process.stdin })) {
  const order = JSON.parse(line);
  run(order).then(
    (value) => console.log(JSON.stringify({ id: order.id, value })),
    (error) => console.log(JSON.stringify({ id: order.id, error: `${error.name}: ${error.message}`, mayBeStored: error.mayBeStored, hasMoved: error.hasMoved })),
  );
}
