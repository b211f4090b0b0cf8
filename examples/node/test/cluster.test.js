// Tests the member, the client and lock sessions against real servers. Run `make test-node`.
import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { cp, mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { after, before, describe, it } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { Client } from "../client.js";
import { monotonic } from "../lease.js";
import { Member } from "../member.js";
import { Session } from "../session.js";
import { eventually, startCluster, startNetwork } from "./cluster.js";

/** @import { TestContext } from "node:test" */
/** @import { Activation, Kind } from "../incarnation.js" */
/** @import { Clock } from "../lease.js" */

/** @typedef {Awaited<ReturnType<typeof startCluster>>} Cluster */
/** @typedef {{ activation: Activation, start: number, stop: number }} Run */

const ttl = 4000;

/**
 * Returns a client with a network of its own.
 * @param {TestContext} t
 * @param {Cluster} cluster
 * @param {() => Promise<unknown>} finish Ends what uses the client.
 * @param {string[]} servers
 */
async function remoteClient(t, cluster, finish, servers = cluster.servers) {
  const network = await startNetwork(cluster.servers);
  const client = new Client(servers, { translate: network.translate });
  t.after(async () => {
    network.cut([]);
    await finish();
    client.close();
    network.stop();
  });
  return { client, network };
}

/**
 * Joins a member that records when each activation starts and stops.
 * @param {TestContext} t
 * @param {Cluster} cluster
 * @param {string} kind
 * @param {string} name
 * @param {{ now?: Clock, servers?: string[], cut?: string[], linger?: number } & Partial<Kind>} [options]
 */
async function join(t, cluster, kind, name, { now, servers, cut = [], linger = 0, ...code } = {}) {
  const { client, network } = await remoteClient(t, cluster, () => member.leave(), servers);
  network.cut(cut);
  /** @type {Run[]} */
  const runs = [];
  /** @param {Activation} activation */
  async function run(activation) {
    const record = { activation, start: monotonic(), stop: Infinity };
    runs.push(record);
    await once(activation.signal, "abort");
    if (linger) await sleep(linger);
    record.stop = monotonic();
  }
  /** @type {Member} */
  const member = new Member(client, { name: `${kind}-${name}`, address: "unused:1", kinds: { [kind]: { run, ...code } }, now });
  /** @type {string[]} */
  const incarnations = [];
  member.on("joined", (id) => incarnations.push(id));
  await eventually("the join", () => incarnations.length);
  return { member, network, runs, incarnations };
}

/**
 * Cuts an owner off from all servers. Returns its run and that of its successor, once that starts.
 * @param {TestContext} t
 * @param {Cluster} cluster
 * @param {string} kind
 * @param {boolean} fences If false, the owner's clock stops, so it waits to be told to stop.
 */
async function partition(t, cluster, kind, fences) {
  let stoppedAt = Infinity;
  const owner = await join(t, cluster, kind, "a", { now: () => Math.min(monotonic(), stoppedAt) });
  await cluster.client.place(kind, "1");
  const first = await eventually("the owner", () => owner.runs[0]);
  const successor = await join(t, cluster, kind, "b");
  assert.ok(first.activation.mayAct());
  owner.network.cut(cluster.servers);
  if (!fences) stoppedAt = monotonic();
  const second = await eventually("the successor", async () => (await cluster.client.place(kind, "1")) && successor.runs[0]);
  const result = { owner, first: { ...first }, second, bothMayAct: first.activation.mayAct() && second.activation.mayAct() };
  stoppedAt = Infinity;
  return result;
}

/**
 * @param {Run} first
 * @param {Run} second
 */
function assertNoOverlap(first, second) {
  assert.ok(first.stop < second.start, "the successor started before the owner stopped");
  assert.ok(BigInt(first.activation.epoch) < BigInt(second.activation.epoch));
}

describe("on a healthy cluster", { concurrency: true }, () => {
  /** @type {Cluster} */
  let cluster;
  before(async () => void (cluster = await startCluster(ttl)));
  after(() => cluster.stop());

  it("a partitioned member stops before its successor starts", async (t) => {
    const { owner, first, second, bothMayAct } = await partition(t, cluster, "fenced", true);
    assertNoOverlap(first, second);
    assert.ok(!bothMayAct);
    t.diagnostic(`it stopped ${Math.round(second.start - first.stop)} ms earlier`);
    owner.network.cut([]);
    await eventually("a new incarnation", () => owner.incarnations.length > 1);
    assert.ok(!first.activation.mayAct());
  });

  it("control: a member that does not fence itself is detected", async (t) => {
    const { first, second, bothMayAct } = await partition(t, cluster, "unfenced", false);
    assert.throws(() => assertNoOverlap(first, second), /started before the owner stopped/);
    assert.ok(bothMayAct);
  });

  it("a moved or leaving member releases only what has stopped", async (t) => {
    const a = await join(t, cluster, "slow", "a", { linger: 500 });
    await cluster.client.place("slow", "é/1");
    await eventually("the owner", () => a.runs[0]);
    const b = await join(t, cluster, "slow", "b", { linger: 500 });
    await cluster.client.call("Placements.Move", { kind: "slow", key: "é/1", to: "slow-b", retry: { requestId: crypto.randomUUID() } });
    assertNoOverlap(a.runs[0], await eventually("the move", () => b.runs[0]));
    const left = b.member.leave();
    assertNoOverlap(b.runs[0], await eventually("the return", async () => (await cluster.client.place("slow", "é/1")) && a.runs[1]));
    await left;
    const { members } = await cluster.client.call("Members.ListMembers", {});
    assert.ok(!members.some((/** @type {{ name: string, state: string }} */ m) => m.name === "slow-b" && ["LIVE", "DRAINING"].includes(m.state)));
  });

  it("an activation that confirms too late never runs", async (t) => {
    await cluster.client.call("Kinds.SetKind", { name: "late", confirmWithin: { nanos: 200e6 } });
    /** @type {Activation[]} */
    const prepared = [];
    const a = await join(t, cluster, "late", "a", { prepare: async (activation) => void (await once(activation.signal, "abort"), prepared.push(activation)) });
    await assert.rejects(cluster.client.place("late", "1"), { reason: "NO_ELIGIBLE_MEMBER" });
    await eventually("the stop", () => prepared[0]);
    assert.deepEqual([a.runs, prepared[0].mayAct()], [[], false]);
  });

  it("failures and crashes reach the cluster", async (t) => {
    await join(t, cluster, "failing", "a", { prepare: () => Promise.reject(new Error("no disk \ud800")) });
    await assert.rejects(cluster.client.place("failing", "1"), { reason: "NO_ELIGIBLE_MEMBER", message: /no disk/ });
    await assert.rejects(cluster.client.lookup("failing", "1"), { reason: "NOT_PLACED" });
    await join(t, cluster, "crashing", "a", { run: () => Promise.reject(new Error("bug")) });
    await cluster.client.place("crashing", "1").catch((error) => assert.equal(error.reason, "EPOCH_MISMATCH"));
    await eventually("the crash", async () => (await cluster.client.call("Placements.Lookup", { kind: "crashing", key: "1", explain: true })).explanation.crashes);
  });

  it("a kind that settles on placement starts with its first request", async (t) => {
    await cluster.client.call("Kinds.SetKind", { name: "lazy", settle: "on-place" });
    const a = await join(t, cluster, "lazy", "a");
    const { epoch } = await cluster.client.place("lazy", "1");
    assert.equal(a.runs.length, 0);
    assert.equal((await a.member.activation("lazy", "1", epoch))?.epoch, epoch);
    assert.equal(await a.member.activation("lazy", "1", `${epoch}0`), undefined);
    assert.equal(await a.member.activation("lazy", "2", epoch), undefined);
    assert.equal(a.runs.length, 1);
  });

  it("a member that cannot reach the leader uses a relay", async (t) => {
    const leader = await cluster.leader();
    const a = await join(t, cluster, "relayed", "a", { servers: [cluster.servers[(leader + 1) % 3]], cut: [cluster.servers[leader]] });
    assert.equal((await cluster.client.place("relayed", "1")).incarnation, a.incarnations[0]);
  });

  it("a blocked member stops, and rejoins when it is unblocked", async (t) => {
    const a = await join(t, cluster, "blocked", "a");
    await cluster.client.place("blocked", "1");
    await eventually("the owner", () => a.runs[0]);
    /** @type {string[]} */
    const reasons = [];
    a.member.on("refused", (error) => reasons.push(error.reason));
    await cluster.client.call("Blocks.Block", { member: "blocked-a" });
    await eventually("the refusal", () => reasons.includes("MEMBER_BLOCKED"));
    assert.ok(a.runs[0].stop < Infinity);
    await cluster.client.call("Blocks.Unblock", { member: "blocked-a" });
    await eventually("a new incarnation", () => a.incarnations.length > 1);
  });

  it("a member stops for an invalid name or another cluster", async () => {
    const config = { name: "a b", address: "unused:1", kinds: { unused: { run: async () => {} } } };
    await assert.rejects(new Member(cluster.client, config).done, { reason: "INVALID_ARGUMENT" });
    const foreign = Object.assign(new Client(cluster.servers), { cluster: "another" });
    await assert.rejects(new Member(foreign, { ...config, name: "foreign" }).done, { reason: "CLUSTER_MISMATCH" });
  });

  it("a partitioned session loses its lock before the next holder gets it", async (t) => {
    const { client, network } = await remoteClient(t, cluster, async () => {});
    const [a, b] = [await Session.open(client, "a", ttl), await Session.open(cluster.client, "b", ttl)];
    t.after(() => b.close());
    const first = await a.acquire("partitioned");
    await assert.rejects(b.acquire("partitioned", { wait: false }), { reason: "LOCK_HELD" });
    const waiting = b.acquire("partitioned");
    await sleep(1.5 * ttl); // only renewals keep the lock this long
    first.check();
    network.cut(cluster.servers);
    const second = await waiting;
    assert.ok(first.signal.aborted && BigInt(first.token) < BigInt(second.token));
    assert.throws(first.check, /expired/);
  });

  it("a broken lock is lost, and can be acquired again after its release", async (t) => {
    const session = await Session.open(cluster.client, "a", ttl);
    t.after(() => session.close());
    const [first, other] = [await session.acquire("broken"), await session.acquire("other")];
    await assert.rejects(session.acquire("broken"), /already has a claim/);
    await cluster.client.call("Locks.BreakLock", { name: "broken", token: first.token });
    await eventually("the loss", () => first.signal.aborted);
    assert.throws(first.check, /broken/);
    other.check();
    await first.release();
    assert.ok(BigInt((await session.acquire("broken")).token) > BigInt(first.token));
  });

  it("a call leaves a frozen server", async (t) => {
    const { client, network } = await remoteClient(t, cluster, async () => {});
    await client.call("Cluster.Status", {});
    network.cut([cluster.servers[0]]);
    await assert.rejects(client.lookup("frozen", "1"), { reason: "NOT_PLACED" });
  });

  it("a copy of main.js keeps its count, and rejects a request that waited while it was paused", async (t) => {
    const copy = await mkdtemp(`${tmpdir()}/berth-copy-`);
    t.after(() => rm(copy, { recursive: true }));
    await cp(`${import.meta.dirname}/..`, copy, { recursive: true });
    const [main, env] = [`${copy}/main.js`, { ...process.env, BERTH_SERVER: cluster.servers.join(), COUNTER_DATA: `${copy}/data` }];
    const increment = async () => (await promisify(execFile)(process.execPath, [main, "increment", "é 1"], { env })).stdout;
    const host = spawn(process.execPath, [main, "host", "paused"], { env, stdio: ["ignore", "pipe", "inherit"] });
    t.after(() => host.kill("SIGKILL"));
    let output = "";
    host.stdout.on("data", (data) => (output += data));
    await eventually("the join", () => output.includes("joined"));
    assert.match(await increment(), /^1 on paused/);
    const { address, epoch } = await cluster.client.lookup("counter", "é 1");
    const request = () => fetch(`http://${address}/?${new URLSearchParams({ key: "é 1", epoch })}`, { method: "POST" });
    assert.match(await (await request()).text(), /^2 on paused/);
    host.kill("SIGSTOP");
    const successor = await join(t, cluster, "counter", "b");
    await eventually("the successor", async () => (await cluster.client.place("counter", "é 1")) && successor.runs[0]);
    const late = eventually("a response", request); // the process may close the idle connection first
    await sleep(100);
    host.kill("SIGCONT");
    assert.equal((await late).status, 421);
    await successor.member.leave();
    await eventually("a new incarnation", () => output.split("joined").length > 2);
    assert.match(await increment(), /^3 on paused/);
    host.kill("SIGTERM");
    assert.deepEqual(await once(host, "exit"), [0, null]);
  });
});

describe("after the leader is killed", () => {
  it("members and sessions keep what they hold", async (t) => {
    const longTTL = 8000; // an election on a busy machine must fit into it
    const cluster = await startCluster(longTTL);
    const a = await join(t, cluster, "cart", "a");
    const session = await Session.open(cluster.client, "a", longTTL);
    t.after(() => session.close());
    t.after(() => cluster.stop());
    const lock = await session.acquire("nightly");
    const identities = Array.from({ length: 1200 }, (_, i) => ({ kind: "cart", key: String(i) })); // more than one message
    for (const part of [identities.slice(0, 600), identities.slice(600)]) await cluster.client.call("Placements.BatchPlace", { identities: part });
    await eventually("the activations", () => a.runs.length === identities.length);
    await cluster.kill(await cluster.leader());
    const expiry = sleep(longTTL);
    assert.equal((await cluster.client.place("cart", "new")).incarnation, a.incarnations[0]);
    await expiry;
    lock.check();
    assert.equal(a.runs.filter((run) => run.activation.mayAct()).length, identities.length + 1);
  });
});
