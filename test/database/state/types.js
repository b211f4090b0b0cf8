// Only the type checker reads this file. It checks what the declarations of berth-state accept and reject.
import mysql from "mysql2";
import pg from "pg";
import { State, StateError } from "berth-state";
import { headersFor, memory } from "berth-state/testing";
import * as testingSource from "../../../state/node/src/testing.js";
import * as source from "../../../state/node/src/index.js";

/** @type {typeof State.open} the source must do what the declarations promise */
export const open = source.State.open;
/** @type {typeof import("berth-state/testing")} */
export const testing = testingSource;

const initial = { count: 0 };
const counters = await State.open(new pg.Pool(), "counter", initial);
await State.open(mysql.createPool({}), "counter", initial, { table: "counters" });
await State.open(mysql.createPool({}).promise(), "counter", initial);
// @ts-expect-error a connection is no pool
await State.open(new pg.Client(), "counter", initial);
// @ts-expect-error a change cannot modify a number
await State.open(new pg.Pool(), "counter", 0);

/**
 * @param {{ count: number }} counter
 * @returns {void}
 */
function increment(counter) {
  counter.count += 1;
}

const headers = new Headers();
await counters.update(headers, increment);
await counters.update({ "berth-identity": "counter/1" }, (counter) => { counter.count += 1; });
// @ts-expect-error a change returns nothing
await counters.update(headers, (counter) => counter.count + 1);
// @ts-expect-error a change is not async
await counters.update(headers, async (counter) => { counter.count += 1; });
// @ts-expect-error the value has the type of the initial one
console.log((await counters.get(headers)).total);
// @ts-expect-error a request is not its headers
await counters.delete(new Request("http://counters/"));

const inMemory = await State.open(memory(), "counter", initial, { migrate: (counter) => { counter.count ??= 0; } });
await inMemory.get(headersFor("counter/1"));
await inMemory.close();
// @ts-expect-error migrate is a change
await State.open(memory(), "counter", initial, { migrate: (counter) => ({ ...counter }) });
// @ts-expect-error the store is the result of memory
await State.open(memory, "counter", initial);

/** @type {import("berth-state").Options} without a type argument */
const options = { table: "counters" };
const typed = await State.open(memory(), "counter", initial, options);
// @ts-expect-error such options leave the value its type
console.log((await typed.get(headers)).total);

/** @type {typeof State.alarm} */
export const alarm = source.State.alarm;

// As in the manual, onDeadline refers to the State that is being opened.
const carts = await State.open(memory(), "cart", { expires: /** @type {number | null} */ (null) }, {
  deadline: (cart) => cart.expires,
  async onDeadline(own) { await carts.delete(own); },
});
const shortCarts = await State.open(memory(), "cart", { expires: /** @type {number | null} */ (null) }, {
  deadline: (cart) => cart.expires,
  onDeadline: (own) => shortCarts.delete(own),
});
// @ts-expect-error a deadline is not async
await State.open(memory(), "counter", initial, { deadline: async (counter) => counter.count, onDeadline() {} });

console.log(new StateError("failed").mayBeStored);
