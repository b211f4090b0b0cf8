// Tests the rules for late and repeated messages, which real servers rarely exercise.
import assert from "node:assert/strict";
import { once } from "node:events";
import { it } from "node:test";
import { setImmediate as settle } from "node:timers/promises";
import { Incarnation } from "../incarnation.js";
import { Lease } from "../lease.js";

/** @import { Activation } from "../incarnation.js" */

/** @param {import("node:test").TestContext} t */
function scripted(t) {
  /** @type {Activation[]} */
  const runs = [];
  const run = async (/** @type {Activation} */ activation) => void (runs.push(activation), await once(activation.signal, "abort"));
  const incarnation = new Incarnation("1", new Lease(() => 0, 0, 60_000), new Map([["cart", { run }]]), new Map(), () => {});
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
