// Finds out whether the application has hooked into the way in which pg takes a connection, or runs a query on it.
//
// Such a hook can choose a schema, a role or a database by the current request, and statements of different requests
// must then not be grouped. This file does not import pg, so it recognizes each class of pg by a method that only that
// class has.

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
 * Reports whether an object gets a method from the same class that defines the method `marker`. That is not so if a
 * wrapper, an assignment or a subclass has overridden the method.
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
