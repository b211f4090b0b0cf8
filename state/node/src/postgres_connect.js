// Limits each attempt of a pool of pg to connect.
//
// pg has no limit by default, and cannot cancel an attempt. An attempt keeps its place in the pool, so after a failover,
// the attempts to reach the former host would fill the pool for minutes.
//
// Setting the pool's connectionTimeoutMillis would not do. That option also fails the application's queries while they
// wait for a free connection, and would never let a slow login finish.

/** @import { Socket } from "node:net" */

/** For the TCP handshake, which even a busy host completes immediately. */
const HANDSHAKE_MS = 10_000;

/** For the whole attempt. By default, PostgreSQL itself ends a login after that time. */
const LOGIN_MS = 60_000;

/** @type {WeakSet<object>} several States can share a pool */
const limitedPools = new WeakSet();

/**
 * Gives a pool a subclass of its class of clients. The pool's own timeout takes precedence.
 *
 * @param {any} pool of pg, or a wrapper, which may lack these fields
 */
export function limitConnects(pool) {
  const hasOwnTimeout = pool.options?.connectionTimeoutMillis !== undefined;
  if (hasOwnTimeout || typeof pool.Client !== "function" || limitedPools.has(pool)) return;
  limitedPools.add(pool);
  pool.Client = class Client extends pool.Client {
    /** @param {unknown[]} args */
    connect(...args) {
      const result = super.connect(...args);
      if (this.connection?.stream) limitAttempt(this); // pg-native has no stream
      return result;
    }
  };
}

/** @param {any} client that has begun to connect */
function limitAttempt(client) {
  /** @type {Socket} */
  const socket = client.connection.stream;
  /** @param {number} ms */
  const abort = (ms) => socket.destroy(new Error(`no response within ${ms / 1000} s`));
  const handshake = setTimeout(() => socket.connecting && abort(HANDSHAKE_MS), HANDSHAKE_MS).unref();
  const login = setTimeout(abort, LOGIN_MS, LOGIN_MS).unref();
  const stopTimers = () => {
    clearTimeout(handshake);
    clearTimeout(login);
  };
  client.once("connect", stopTimers);
  socket.once("close", stopTimers);
}
