// Runs a temporary cluster, three instances of server.js behind berth agent, and a gateway in front of
// them. BERTH names the binary if it is not on the PATH, and PORT the gateway's port (0: any).

import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";

/** @import {ChildProcess} from "node:child_process" */

const binary = process.env.BERTH ?? "berth";
const service = `${import.meta.dirname}/server.js`;
const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith("BERTH_")));
const dir = mkdtempSync(join(tmpdir(), "berth-rooms-"));

/** @type {Set<ChildProcess>} */
const running = new Set();
let stopping = false;

/**
 * Starts berth in its own process group, so that Ctrl-C reaches only this script.
 * @param {string} name
 * @param {string[]} args
 */
function berth(name, args) {
  const child = spawn(binary, args, { env, detached: true, stdio: ["ignore", "pipe", "inherit"] });
  running.add(child);
  child.on("error", (error) => {
    running.delete(child);
    stop(`Cannot run ${binary}: ${error.message}`);
  });
  child.on("exit", (status) => {
    running.delete(child);
    if (!stopping) console.log(`${name} has exited${status ? ` with status ${status}` : ""}.`);
  });
  return child;
}

/**
 * Kills the agents and their services, stops the cluster, and exits.
 * @param {string} [error]
 */
async function stop(error) {
  if (stopping) return;
  stopping = true;
  if (error) console.error(error);
  for (const child of [...running].reverse()) {
    if (!running.has(child)) continue;
    child.kill(child.spawnargs[1] === "dev" ? "SIGTERM" : "SIGKILL");
    await once(child, "exit");
  }
  rmSync(dir, { recursive: true, force: true });
  process.exit(error ? 1 : 0);
}

/** Starts three servers, and returns their addresses. */
async function startCluster() {
  const child = berth("The cluster", ["dev", "--hosts=0", "--port=0", "--ephemeral", "--data-dir", join(dir, "cluster"), "--output=jsonl"]);
  for await (const line of createInterface({ input: child.stdout })) {
    /** @type {{servers: {grpc: string, http: string}[]}} */
    const { servers } = JSON.parse(line);
    return { grpc: servers.map((s) => s.grpc).join(","), http: servers[0].http };
  }
  throw new Error("The cluster did not start.");
}

/**
 * Returns a free loopback address.
 * @param {number} port or 0 for any
 */
async function freeAddress(port) {
  const probe = createServer().listen(port, "127.0.0.1");
  await once(probe, "listening");
  const address = /** @type {import("node:net").AddressInfo} */ (probe.address());
  await once(probe.close(), "close");
  return `127.0.0.1:${address.port}`;
}

/**
 * Starts an agent, and waits until it is ready.
 * @param {string} name
 * @param {string} servers
 * @param {number} port
 * @param {string[]} args
 */
async function startAgent(name, servers, port, args) {
  const [listen, admin] = [await freeAddress(port), await freeAddress(0)];
  const child = berth(name, ["agent", "--server", servers, "--listen", listen, "--admin-listen", admin, "--route=room=/rooms/{key}", "--log-level=warn", ...args]);
  while (!(await fetch(`http://${admin}/readyz`).then((response) => response.ok, () => false))) {
    if (!running.has(child)) throw new Error(`${name} did not start.`);
    await sleep(100);
  }
  return { name, child, url: `http://${listen}/rooms/lobby/` };
}

/**
 * Starts three instances of the service.
 * @param {string} servers
 * @param {number} version
 */
async function deploy(servers, version) {
  const agents = [];
  for (const letter of "abc") {
    const name = `v${version}-${letter}`;
    const socket = join(dir, `${name}.sock`);
    const args = ["--name", name, "--upstream", `unix:${socket}`, "--linger=1h", "--idle-timeout=3s", "--", process.execPath, service, name, socket];
    const agent = await startAgent(name, servers, 0, args);
    console.log(`${name}  ${agent.url}`);
    agents.push(agent);
  }
  return agents;
}

async function main() {
  const cluster = await startCluster();
  let agents = await deploy(cluster.grpc, 1);
  const gateway = await startAgent("The gateway", cluster.grpc, Number(process.env.PORT ?? 8080), []);
  console.log(`
Play at ${gateway.url} in two windows. Any of the addresses above leads to the same room.
The cluster's console is at http://${cluster.http}/console/.
Press Enter to deploy a new version. Ctrl-C stops everything.`);
  const enters = createInterface({ input: process.stdin, terminal: false })[Symbol.asyncIterator]();
  for (let version = 2; !(await enters.next()).done; version++) {
    const old = agents;
    agents = await deploy(cluster.grpc, version);
    for (const { child } of old) child.kill("SIGTERM");
    console.log(`Sent SIGTERM to version ${version - 1}. Each process exits once its rooms are empty. New rooms open on version ${version}.`);
  }
}

for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) process.on(signal, () => stop());
main().catch((error) => stop(error.message));
