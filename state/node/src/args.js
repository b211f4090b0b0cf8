// Encodes and decodes the arguments of jobs and messages. They follow the rules of values.

import { encode } from "./value.js";

/** The same limit as in Go's package jobrow. */
export const ARGS_BYTES_MAX = 64 << 10;

/** Matches each number that may be an integer from 2^53, or too large for a float. A match within a string is harmless. */
const LARGE_NUMBER = /(?<![\d.])\d{16}|\d[eE]\+?\d{3}/;

/**
 * @param {string} name of the job or the message
 * @param {unknown} args
 * @returns {string | undefined} their JSON
 */
export function encodeArgs(name, args) {
  if (args === undefined) return undefined;
  const text = encode(args, "args");
  const bytes = Buffer.byteLength(text);
  if (bytes > ARGS_BYTES_MAX) {
    throw new RangeError(`the args of ${name} have ${bytes} bytes of JSON, and the limit is 64 KiB: store the data elsewhere, and pass its ID`);
  }
  return text;
}

/**
 * Go and Python can send an integer that a number would round, such as a 64-bit ID. It becomes a BigInt.
 *
 * @param {string | undefined} text
 * @returns {any}
 */
export function decodeArgs(text) {
  if (text === undefined) return undefined;
  return JSON.parse(text, LARGE_NUMBER.test(text) ? exactNumber : undefined);
}

/**
 * @param {string} _
 * @param {unknown} value
 * @param {{ source?: string }} [context]
 */
function exactNumber(_, value, { source = "" } = {}) {
  if (typeof value !== "number" || Number.isSafeInteger(value)) return value;
  if (/^-?\d+$/.test(source)) return BigInt(source);
  if (!Number.isFinite(value)) throw new RangeError(`the args have the number ${source.slice(0, 40)}, which is too large`);
  return value;
}
