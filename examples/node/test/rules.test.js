// Tests the rules for late and repeated messages, which real servers rarely exercise.
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { it } from "node:test";
import { setImmediate as settle } from "node:timers/promises";
import { NotHandledError } from "../activation.js";
import { Incarnation } from "../incarnation.js";
import { Lease } from "../lease.js";
import { Store } from "../store.js";

/** @import { Activation } from "../incarnation.js" */

/** @param {import("node:test").TestContext} t */
function scripted(t) {
  /** @type {Activation[]} */
  const runs = [];
  const run = async (/** @type {Activation} */ activation) => void (runs.push(activation), await once(activation.signal, "abort"));
  const incarnation = new Incarnation("1", new Lease(() => 0, 0, 60_000), new Map([["cart", { run, serial: true }]]), new Map(), () => {});
  t.after(() => incarnation.lease.end(null));
  const sent = async () => (await settle(), [...incarnation.reports.due()]);
  return { incarnation, runs, sent };
}

const held = { kind: "cart", key: "1", epoch: "9" };

it("a lease is measured from the request, and a late renewal does not revive it", () => {
  let now = 900;
  const lease = new Lease(() => now, 0, 1000);
  lease.renew(500, 1000);
  lease.renew(600, 0);
  now = 1499;
  assert.ok(lease.valid());
  now = 1500; // no timer has fired
  lease.renew(1400, 1000);
  assert.ok(!lease.valid() && lease.signal.aborted);
});

it("an activation whose confirmation is rejected never runs", async (t) => {
  const { incarnation, runs, sent } = scripted(t);
  incarnation.activate(held);
  const [{ confirm }] = await sent();
  incarnation.reports.settle({ held: confirm.held[0], ok: false });
  assert.deepEqual([await sent(), runs, incarnation.held()], [[], [], []]);
});

it("an ending epoch does not start again", async (t) => {
  const { incarnation, runs, sent } = scripted(t);
  incarnation.stop(held);
  incarnation.activate(held);
  assert.deepEqual([(await sent()).flatMap(Object.keys), runs], [["released"], []]);
});

it("a repeated outcome does not settle a later report", async (t) => {
  const { incarnation, sent } = scripted(t);
  incarnation.activate(held);
  const outcome = { held: (await sent())[0].confirm.held[0], ok: true };
  incarnation.reports.settle(outcome);
  incarnation.stop(held);
  const released = await sent();
  incarnation.reports.settle(outcome);
  incarnation.reports.requeue();
  assert.deepEqual([released.flatMap(Object.keys), await sent()], [["released"], released]);
});

it("a higher epoch replaces an activation, and a lower one is ignored", async (t) => {
  const { incarnation, runs, sent } = scripted(t);
  incarnation.activate(held);
  incarnation.reports.settle({ held: (await sent())[0].confirm.held[0], ok: true });
  incarnation.activate({ ...held, epoch: "8" });
  assert.deepEqual([await sent(), runs[0].mayAct()], [[], true]);
  incarnation.activate({ ...held, epoch: "10" });
  assert.ok(!runs[0].mayAct());
  incarnation.reports.settle({ held: (await sent())[0].released.held[0], ok: false });
  assert.equal((await sent())[0].confirm.held[0].epoch, "10");
});

it("a release waits for the running request, and rejects the queued one", async (t) => {
  const { incarnation, runs, sent } = scripted(t);
  incarnation.activate(held);
  incarnation.reports.settle({ held: (await sent())[0].confirm.held[0], ok: true });
  await settle();
  const write = new AbortController();
  const running = runs[0].do(async (activation) => (await once(write.signal, "abort"), activation.mayAct()));
  const queued = assert.rejects(runs[0].do(() => "ran"), { reason: "gone" });
  await settle();
  incarnation.stop(held);
  assert.deepEqual(await sent(), []);
  write.abort();
  assert.equal(await running, true);
  await queued;
  assert.deepEqual((await sent()).flatMap(Object.keys), ["released"]);
});

it("NotHandledError means that the handler did not run", async (t) => {
  const { incarnation, runs, sent } = scripted(t);
  incarnation.activate(held);
  incarnation.reports.settle({ held: (await sent())[0].confirm.held[0], ok: true });
  await settle();
  await assert.rejects(runs[0].do(() => Promise.reject(new NotHandledError("gone"))), (error) => !(error instanceof NotHandledError));
  await settle();
  let handled = 0;
  const results = await Promise.allSettled(Array.from({ length: 1001 }, () => runs[0].do(() => handled++)));
  assert.deepEqual([handled, results[1000]], [1000, { status: "rejected", reason: new NotHandledError("busy") }]);
});

it("a claim rejects the previous owner's late write", async (t) => {
  const directory = await mkdtemp(join(tmpdir(), "berth-store-"));
  t.after(() => rm(directory, { recursive: true }));
  const store = new Store(directory);
  assert.equal(await store.claim("cart", "9"), undefined);
  await store.write("cart", "9", ["apples"]);
  assert.deepEqual(await store.claim("cart", "10"), ["apples"]);
  await assert.rejects(store.write("cart", "9", ["late"]), /stale/);
  assert.deepEqual(await store.claim("cart", "11"), ["apples"]);
});
