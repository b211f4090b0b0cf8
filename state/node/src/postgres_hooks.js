// Finds out whether code of the application runs when a statement takes or uses a connection of pg.
//
// Only such code can choose a schema, a role or a database from the request. This file does not import pg,
// so it recognizes each of its classes by a method that only that class has.

/** @import { EventEmitter } from "node:events" */
import { types } from "node:util";

/** @param {EventEmitter} pool */
export function isPlainPool(pool) {
  return isDefinedBeside(pool, "connect", "_pulseQueue") && pool.listenerCount("acquire") === 0;
}

/** @param {object} client */
export function isPlainClient(client) {
  return isDefinedBeside(client, "query", "_pulseQueryQueue");
}

/**
 * Reports whether an object has a method from the class that defines the marker. A wrapper, an assignment or a subclass overrides it.
 *
 * @param {object | null} object
 * @param {string} method
 * @param {string} marker
 * @returns {boolean}
 */
function isDefinedBeside(object, method, marker) {
  if (object === null || types.isProxy(object)) return false;
  if (Object.hasOwn(object, method)) return Object.hasOwn(object, marker);
  return isDefinedBeside(Object.getPrototypeOf(object), method, marker);
}
