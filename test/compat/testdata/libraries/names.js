// A user's unit test, which uses each name and type of berth-state that carts.js lacks.
// Do not change it to suit a later version.

/// <reference lib="esnext.temporal" />
/** @import { ChangeWithKey, Job, JobHandler, Key, ListedJob, ListedKey, MemoryStore } from "berth-state" */
/** @import { Instant, JobWithPolicy, Message, MessageHandler, ScheduleOptions, Storable } from "berth-state" */
import assert from "node:assert/strict";
import { RetryAfter, State, StateError } from "berth-state";
import { headersFor, memory, runJobs } from "berth-state/testing";

/** @typedef {{ lines: string[], expires: number | null }} Chat */

/** @type {MemoryStore} */
const store = memory();
/** @type {Storable<Chat>} */
const initial = { lines: [], expires: null };
const headers = headersFor("chat/ä");

/** @type {JobHandler<Chat, string>} */
const answer = async (/** @type {Job<Chat, string>} */ job) => {
  assert.deepEqual([job.key, job.value.lines, job.attempt, job.signal.aborted], ["ä", [], 1, false]);
  assert.ok(job.token);
  await job.update((chat) => { chat.lines.push("thinking"); });
  return (_chat, key) => { key.send("chat", job.key, "say", job.args); };
};

/** @type {MessageHandler<Chat, string>} */
const say = (chat, _key, /** @type {Message<string>} */ { args, from }) => {
  chat.lines.push(`${from.kind}/${from.key}: ${args}`);
};

/** @type {State<Chat>} */
const chats = await State.open(store, "chat", initial, {
  migrate: [(chat) => { chat.expires = null; }],
  jobs: { answer },
  messages: { say },
  deadline: (chat) => chat.expires,
  async onDeadline(turnHeaders, _chat, { signal }) {
    signal.throwIfAborted();
    await chats.update(turnHeaders, (_, key) => { key.delete(); });
  },
  groupCommit: true,
});

/** @type {ScheduleOptions<string>} */
const later = { id: "later", at: new Date("2100-01-01"), args: "never" };
/** @type {ChangeWithKey<Chat>} */
const ask = (_chat, /** @type {Key} */ key) => {
  key.schedule("answer", { args: "tea" });
  key.schedule("answer", later);
  key.schedule("answer", { id: "canceled" });
  key.cancel("canceled");
};
const watch = chats.watch(headers, { signal: new AbortController().signal });
assert.deepEqual((await watch.next()).value, initial);
await chats.update(headers, ask);
await runJobs(store);
const answered = { lines: ["thinking", "chat/ä: tea"], expires: null };
assert.deepEqual((await watch.next()).value, answered);

/** @type {ListedKey<Chat>[]} */
const listed = await Array.fromAsync(chats.list());
assert.deepEqual(listed.map(({ key, value }) => [key, value]), [["ä", answered]]);
const describe = (/** @type {ListedJob} */ job) => [job.name, job.id, job.to, job.at, job.attempts, job.error];
assert.deepEqual(listed[0].jobs.map(describe), [["answer", "later", undefined, Date.UTC(2100, 0), 0, undefined]]);
assert.equal(await chats.sweep(), 1);

await chats.update(headers, (chat) => { chat.expires = Date.now() - 1000; });
assert.deepEqual(await State.alarm(headers), { next: null });
assert.deepEqual(await chats.get(headers), initial);

await chats.close();
await assert.rejects(chats.get(headers), (error) => error instanceof StateError && !error.mayBeStored);

/** @type {JobWithPolicy<{ token: string }>} */
const pay = {
  timeout: 60_000,
  maxRunning: 20,
  async run(job) {
    assert.deepEqual([job.token, job.traceparent], [job.value.token, undefined]);
    throw new RetryAfter(30_000, { cause: new Error("too many requests") });
  },
};
const orders = await State.open(memory(), "order", { token: "" }, { jobs: { pay }, groupCommit: false });
/** @type {Instant} */
const past = Temporal.Instant.from("2000-01-01T00:00:00Z");
await orders.update(headersFor("order/1"), (order, key) => { order.token = key.scheduleWithToken("pay", { at: past }); });
await assert.rejects(runJobs(orders), (error) => error instanceof RetryAfter && error.milliseconds === 30_000);
await orders.close();
