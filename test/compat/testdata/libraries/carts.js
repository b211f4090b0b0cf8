// A service for berth-state, which stores plain values. names.js uses the other exported names.
// Do not change it to suit a later version. libraries_test.go describes its requests.

/** @import { Change, Options, Pool, RequestHeaders } from "berth-state" */
import { createInterface } from "node:readline";
import pg from "pg";
import { State, StateError } from "berth-state";

/**
 * @typedef {{ items: string[] }} Cart
 * @typedef {{ action: string, item: string, headers: Record<string, string> }} Request
 */

class Refusal extends Error {}

const connections = new pg.Pool();
/** @type {Pool} */
const pool = connections;
/** @type {Options} */
const options = { table: "notes" };
/** @type {State<Cart>} */
const carts = await State.open(pool, "cart", { items: /** @type {string[]} */ ([]) });
/** @type {State<string[]>} */
const notes = await State.open(pool, "cart", /** @type {string[]} */ ([]), options);

/**
 * @param {string} item
 * @returns {Change<Cart>}
 */
function add(item) {
  return (cart) => { cart.items.push(item); };
}

/**
 * @param {Request} request
 * @returns {Promise<string[]>}
 */
async function serve({ action, item, headers }) {
  /** @type {RequestHeaders} */
  const fetchHeaders = new Headers(headers);
  switch (action) {
    case "get":
      (await carts.get(headers)).items.push("only in a copy");
      return (await carts.get(fetchHeaders)).items;
    case "add":
      return (await carts.update(headers, add(item))).items;
    case "add-together":
      return (await Promise.all([1, 2, 3].map(() => carts.update(headers, add(item)))))[2].items;
    case "note":
      return notes.update(headers, (lines) => { lines.push(item); });
    case "delete":
      await carts.delete(headers);
      return [];
    case "refuse":
      return (await carts.update(headers, (cart) => { add(item)(cart); throw new Refusal(); })).items;
    case "overfill":
      return (await carts.update(headers, add("x".repeat(1 << 20)))).items;
    case "omit-headers":
      return (await carts.get({})).items;
    case "fail": // as a service's own tests do
      throw new StateError("failed", { cause: new Refusal() });
  }
  throw new Error(`unknown action ${action}`);
}

/** @param {unknown} error */
function nameOf(error) {
  if (error instanceof StateError) return "state";
  if (error instanceof Refusal) return "refusal";
  if (error instanceof RangeError) return "size";
  if (error instanceof TypeError) return "misuse";
  throw error;
}

console.log("{}");
for await (const line of createInterface({ input: process.stdin })) {
  const response = await serve(JSON.parse(line)).then((items) => ({ items }), (error) => ({ error: nameOf(error) }));
  console.log(JSON.stringify(response));
}
await connections.end(); // nothing else may keep the process alive
