// Finds out whether the application has hooked into the way in which pg takes a connection, or runs a query on it.
//
// Such a hook can choose a schema, a role or a database by the current request, and statements of different requests
// must then not be grouped. This file does not import pg, so it recognizes each class of pg by a method that only that
// class has.

/** @import { EventEmitter } from "node:events" */
import { types } from "node:util";

/** @type {WeakMap<Function, boolean>} whether each method is the one that its class has defined */
const originals = new WeakMap();

/** @param {EventEmitter} pool */
export function isPlainPool(pool) {
  return isDefinedBeside(pool, "connect", "_pulseQueue") && pool.listenerCount("acquire") === 0;
}

/** @param {object} client */
export function isPlainClient(client) {
  return isDefinedBeside(client, "query", "_pulseQueryQueue");
}

/**
 * Reports whether a method of a plain pool or client has been replaced in pg's own class, as by a tracer. The source text
 * of a class contains that of its original methods.
 *
 * @param {any} object
 * @param {string} method
 * @returns {boolean}
 */
export function isPatched(object, method) {
  if (!Object.hasOwn(object, method)) return isPatched(Object.getPrototypeOf(object), method);
  const { toString } = Function.prototype;
  return !originals.getOrInsertComputed(object[method], (f) => toString.call(object.constructor).includes(toString.call(f)));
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
export function isDefinedBeside(object, method, marker) {
  if (object === null || types.isProxy(object)) return false;
  if (Object.hasOwn(object, method)) return Object.hasOwn(object, marker);
  return isDefinedBeside(Object.getPrototypeOf(object), method, marker);
}
