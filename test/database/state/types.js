// Only the type checker reads this file. It checks what the declarations of berth-state accept and reject.
import mysql from "mysql2";
import pg from "pg";
import { RetryAfter, State, StateError } from "berth-state";
import { headersFor, memory, runJobs } from "berth-state/testing";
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
await State.open(memory(), "counter", initial, { migrate: [(old) => { old.count = old.total; }, increment] });
// @ts-expect-error so is a step
await State.open(memory(), "counter", initial, { migrate: [(old) => ({ count: old.total })] });
// @ts-expect-error the store is the result of memory
await State.open(memory, "counter", initial);

for await (const { key, value } of counters.list()) console.log(key.length + value.count);

/**
 * @typedef {{ name: string, note?: string | undefined, state: "open" | "paid", at: [number, number], parts: readonly Item[], extra: unknown }} Item
 * @typedef {{ items: Item[], byName: Record<string, Item | null>, isOpen: boolean }} Order
 */
await State.open(memory(), "order", /** @type {Order} */ ({ items: [], byName: {}, isOpen: true }));
await State.open(memory(), "order", /** @type {Item[]} */ ([]));
await State.open(memory(), "order", JSON.parse("{}"));
const doors = await State.open(memory(), "door", { isOpen: false, name: "", visits: 0, lock: { isSet: true } });
await doors.update(headers, (door) => { Object.assign(door.lock, { isSet: false }); door.lock.isSet = false; door.isOpen = true; door.name = "a"; door.visits = 1; });
// @ts-expect-error a Date would come back as a string
await State.open(memory(), "seat", /** @type {{ until: Date | null }} */ ({ until: null }));
// @ts-expect-error at any depth
await State.open(memory(), "seat", { holds: /** @type {{ until?: Date }[]} */ ([]) });
// @ts-expect-error a Set would come back as an object
await State.open(memory(), "seat", { buyers: new Set(["ann"]) });
// @ts-expect-error a Buffer too
await State.open(memory(), "seat", { photo: Buffer.of() });
// @ts-expect-error JSON has no bigint
await State.open(memory(), "seat", { cents: 1n });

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

await State.open(memory(), "counter", initial, { deadline: () => null, onDeadline: (own, _, { signal }) => signal.throwIfAborted() });
console.log((await carts.sweep()).toFixed());

console.log(new StateError("failed").mayBeStored, new StateError("failed").hasMoved);

// As in the manual. Each handler gets the type of the value, and so does the change that a job returns.
const chats = await State.open(memory(), "chat", { messages: /** @type {string[]} */ ([]), paid: 0 }, {
  jobs: {
    async answer(job) {
      if (job.attempt > 5) return (chat, key) => { key.delete(); };
      job.signal.throwIfAborted();
      const { messages } = await job.update((chat) => { chat.messages.push(job.key + job.token + job.args.topic); });
      return (chat, key) => { chat.paid = messages.length + job.value.paid; key.send("wallet", "ann", "debit", { amount: 1 }); };
    },
    async notify() {},
    expire: () => (chat, key) => { key.delete(); },
    async reply() {
      for await (const chat of chats.watch(headers)) if (chat.paid > 0) return;
    },
  },
  messages: { paid(chat, key, { args, from }) { chat.paid += args.amount; key.send(from.kind, from.key, "thanks"); } },
  migrate: [(chat, key) => { key.schedule("expire", { at: new Date() }); }],
});
await chats.update(headers, (chat, key) => { key.schedule("answer", { id: "a", at: Date.now(), args: { topic: "ships" } }); key.cancel("b"); });
await chats.update(headers, (chat, { schedule, send }) => { schedule("notify"); send("chat", "2", "paid", chat); send("chat", "2", "paid", 1); });
// @ts-expect-error the arguments are an option
await chats.update(headers, (chat, key) => { key.schedule("answer", { topic: "ships" }); });
// @ts-expect-error a Date would come back as a string
await chats.update(headers, (chat, key) => { key.schedule("answer", { args: { since: new Date() } }); });
// @ts-expect-error also in a message
await chats.update(headers, (chat, key) => { key.send("wallet", "ann", "debit", new Set()); });
// @ts-expect-error the kind and the key are separate
await chats.update(headers, (chat, key) => { key.send("wallet/ann", "debit", { amount: 1 }); });
// @ts-expect-error a result is a change, not a value
await State.open(memory(), "counter", initial, { jobs: { add: async (job) => ({ count: job.value.count + 1 }) } });
// @ts-expect-error that change returns nothing
await State.open(memory(), "counter", initial, { jobs: { add: async () => (counter) => counter.count + 1 } });
// @ts-expect-error a message is a change, and so is not async
await State.open(memory(), "counter", initial, { messages: { async add(counter) { counter.count += 1; } } });

/** @type {import("berth-state").JobHandler<{ count: number }, { amount: number }>} */
const addLater = (job) => (counter) => { counter.count += job.args.amount; };
/** @type {import("berth-state").MessageHandler<{ count: number }, { amount: number }>} */
const add = (counter, _, { args }) => { counter.count += args.amount; };
await State.open(memory(), "counter", initial, { jobs: { addLater }, messages: { add } });

// A job may have a policy, and its token is a string.
const orders = await State.open(memory(), "order", { charge: "" }, {
  jobs: {
    pay: {
      timeout: 60_000,
      maxRunning: 20,
      async run(job) {
        if (job.traceparent === job.value.charge) throw new RetryAfter(30_000, { cause: job.token });
        return (order, key) => key.schedule("pay");
      },
    },
  },
  messages: { pay: (order, key) => key.schedule("pay") },
});
await orders.update(headers, (order, key) => { order.charge = key.scheduleWithToken("pay"); });
// @ts-expect-error a change must not return the token
await orders.update(headers, (_, key) => key.scheduleWithToken("pay"));
// @ts-expect-error a policy needs its function
await State.open(memory(), "counter", initial, { jobs: { pay: { timeout: 1 } } });

for await (const chat of chats.watch(headers, { signal: AbortSignal.timeout(1) })) console.log(chat.paid.toFixed());
for await (const { jobs } of chats.list()) console.log(jobs.map(({ name, id, to, at, attempts, error }) => [name, id, to, at + attempts, error]));
await runJobs(memory());
await runJobs(chats);
// @ts-expect-error the agent runs the jobs of a pool
await runJobs(new pg.Pool());
