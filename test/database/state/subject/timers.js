// Checks runJobs and watch under a fake clock that starts at zero. It prints nothing unless a check fails.
/// <reference lib="esnext.temporal" />
import assert from "node:assert/strict";
import { mock } from "node:test";
import { State } from "berth-state";
import { headersFor, memory, runJobs } from "berth-state/testing";

mock.timers.enable();

const headers = headersFor("log/1");
/** @type {AbortSignal[]} */
const signals = [];
const logs = await State.open(memory(), "log", /** @type {unknown[]} */ ([]), {
  jobs: {
    append: (job) => (log) => { log.push(job.args); },
    failOnce(job) {
      if (job.attempt === 1) throw new SyntaxError("first attempt");
    },
    async awaitReply(job) {
      signals.push(job.signal);
      await job.update((_, key) => { key.send("log", "1", "append", "reply"); });
      for await (const log of logs.watch(headers)) if (log.includes("reply")) return;
    },
    hang(job) {
      signals.push(job.signal);
      return new Promise(() => {});
    },
    cancel: () => (_, key) => { key.cancel("hang"); },
    returnValue: /** @type {any} */ (() => []),
  },
  messages: { append(log, _, { args }) { log.push(args); } },
});

/** @param {import("berth-state").ChangeWithKey<unknown[]>} change */
async function run(change) {
  await logs.delete(headers);
  await logs.update(headers, change);
  await runJobs(logs);
  return logs.get(headers);
}

// A job waits for its time.
assert.deepEqual(await run((_, key) => { key.schedule("append", { at: Date.now() + 1000, args: "later" }); }), []);
mock.timers.tick(1000);
await runJobs(logs);
assert.deepEqual(await logs.get(headers), ["later"]);

// An Instant is rounded up, so that its job does not run early. Other types of Temporal are no instants.
const soon = Temporal.Instant.fromEpochMilliseconds(Date.now() + 1000).add({ nanoseconds: 1 });
assert.deepEqual(await run((_, key) => { key.schedule("append", { at: soon, args: "instant" }); }), []);
for (const [passedMs, want] of /** @type {const} */ ([[1000, []], [1, ["instant"]]])) {
  mock.timers.tick(passedMs);
  await runJobs(logs);
  assert.deepEqual(await logs.get(headers), want);
}
const withoutZone = soon.toZonedDateTimeISO("UTC").toPlainDateTime();
// @ts-expect-error it has no time zone
await assert.rejects(run((_, key) => { key.schedule("append", { at: withoutZone }); }), /invalid at .*Temporal.Instant/);
// @ts-expect-error the time belongs into the option at
await assert.rejects(run((_, key) => { key.schedule("append", soon); }), /the only options of schedule/);

// Messages keep their order, although the clock stands still at the receiver's floor.
for (let round = 0; round < 2; round++) {
  assert.deepEqual(await run((_, key) => { [1, 2, 3].forEach((n) => key.send("log", "1", "append", n)); }), [1, 2, 3]);
}

// The error is the handler's own, and the other work is done first.
await assert.rejects(run((_, key) => { key.schedule("failOnce"); key.schedule("append", { args: "done" }); }), SyntaxError);
assert.deepEqual(await logs.get(headers), ["done"]);
await runJobs(logs);

// Other work goes on while a job runs. Only a canceled job is aborted.
assert.deepEqual(await run((_, key) => { key.schedule("awaitReply"); }), ["reply"]);
await run((_, key) => { key.schedule("hang", { id: "hang" }); key.schedule("cancel"); });
assert.deepEqual(signals.map((signal) => signal.aborted), [false, true]);

// A function with a default is no change that takes key, and one that mistakes key for a number stores nothing.
assert.deepEqual(await run((log, item = /** @type {any} */ ("default")) => { log.push(item); }), ["default"]);
await assert.rejects(run((log, amount) => { log.push(`${amount}`); }), /TypeError: the second argument/);

await assert.rejects(run((_, key) => { key.schedule("returnValue"); }), /TypeError: .* must return a change or nothing/);
await assert.rejects(run((_, key) => { key.send("wallet", "1", "debit"); }), /TypeError: .*open a State of that kind/);

// A watch ends with its State.
const watch = logs.watch(headers);
await watch.next();
await logs.update(headers, (log) => { log.push("last"); });
await watch.next();
const ended = assert.rejects(watch.next(), /StateError: .* is closed/);
await logs.get(headers); // the watch is now waiting
await logs.close();
await ended;

// A result waits for onDeadline, which would otherwise erase it.
mock.timers.tick(Date.UTC(2020, 0));
const cart = headersFor("cart/1");
/** @type {Promise<void> | undefined} */
let running;
const carts = await State.open(memory(), "cart", { expires: /** @type {number | null} */ (null), count: 0 }, {
  jobs: { add: () => (value) => { value.count += 1; } },
  deadline: (value) => value.expires,
  async onDeadline(own) {
    running = runJobs(carts);
    for (let i = 0; i < 100; i++) await carts.get(own); // far longer than the job takes
    await carts.update(own, (value) => { Object.assign(value, { expires: null, count: 0 }); });
  },
});
await carts.update(cart, (value, key) => { value.expires = Date.now(); key.schedule("add"); });
await State.alarm(cart);
await running;
assert.equal((await carts.get(cart)).count, 1);
