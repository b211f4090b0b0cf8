// Checks that a usual mistake in a job neither loses its result silently nor ends the process. It prints nothing unless a check fails.
import assert from "node:assert/strict";
import { setImmediate } from "node:timers/promises";
import { State } from "berth-state";
import { headersFor, memory, runJobs } from "berth-state/testing";

const headers = headersFor("chat/1");

/** @param {(...args: any[]) => any} work */
async function openWithJob(work) {
  const chats = await State.open(memory(), "chat", { draft: { text: "" } }, { jobs: { work } });
  await chats.update(headers, (_, key) => { key.schedule("work", { id: "a" }); });
  return chats;
}

// A model's callback stores progress without await, and a cancel gets ahead of it.
const streaming = await openWithJob(async (job) => {
  const canceling = streaming.update(headers, (_, key) => { key.cancel("a"); });
  void job.update(() => {});
  await canceling;
  await setImmediate(); // when Node.js reports an unhandled rejection
});
await runJobs(streaming);

// The job changes the value itself, instead of returning a change.
await assert.rejects(runJobs(await openWithJob((job) => { job.value.draft.text = "lost"; })), /read only/);

// A State without jobs has no key to pass, so an optional parameter stays undefined.
const carts = await State.open(memory(), "cart", { items: ["tea"], coupon: /** @type {string | null} */ ("10%") });
const cart = headersFor("cart/1");
/** @type {(cart: any, keepsItems?: unknown) => undefined} */
const clear = (value, keepsItems) => { if (!keepsItems) value.items = []; };
assert.deepEqual((await carts.update(cart, clear)).items, []);
await assert.rejects(carts.update(cart, (_, key) => { key.schedule("work"); }), /option jobs or messages/);

// A form has no such field. That means none, as null does, only if the field begins as null.
/** @type {(cart: any) => undefined} */
const setCoupon = (value) => { value.coupon = undefined; };
await assert.rejects(carts.update(cart, setCoupon), /must not remove the field "coupon"/);
const orders = await State.open(memory(), "order", { coupon: null });
assert.deepEqual(await orders.update(headersFor("order/1"), setCoupon), { coupon: null });

// The job is written like the handler of a message.
await assert.rejects(runJobs(await openWithJob((chat) => { chat.status = "lost"; })), /not extensible/);
await assert.rejects(openWithJob((_, key) => { key.delete(); }), /takes only the job/);
