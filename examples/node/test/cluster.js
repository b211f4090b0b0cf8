// Real berth servers for the tests, and a network in front of them that a test can cut.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { access, mkdtemp, rm } from "node:fs/promises";
import { connect, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { Client } from "../client.js";

/** @import { AddressInfo, Server, Socket } from "node:net" */

const berth = process.env.BERTH_BINARY ?? `${import.meta.dirname}/../../../bin/berth`;

for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => process.exit(1)); // which kills the servers

/**
 * Polls until f returns something truthy, and returns that. An error counts as "not yet".
 * @template T
 * @param {string} what
 * @param {() => T | Promise<T>} f
 * @returns {Promise<NonNullable<T>>}
 */
export async function eventually(what, f) {
  let cause;
  for (const end = performance.now() + 60_000; performance.now() < end; await sleep(20)) {
    try {
      const result = await f();
      if (result) return result;
    } catch (error) {
      cause = error;
    }
  }
  throw new Error(`timed out waiting for ${what}`, { cause });
}

/** @param {Server} server */
async function listen(server) {
  await once(server.listen(0, "127.0.0.1"), "listening");
  return `127.0.0.1:${/** @type {AddressInfo} */ (server.address()).port}`;
}

/**
 * Starts three servers, and waits until all are voters.
 * @param {number} memberTTL In milliseconds.
 */
export async function startCluster(memberTTL) {
  await access(berth); // `make build` creates it
  const dir = await mkdtemp(join(tmpdir(), "berth-node-"));
  const reservations = Array.from({ length: 9 }, () => createServer());
  const addresses = await Promise.all(reservations.map(listen));
  await Promise.all(reservations.map((server) => once(server.close(), "close")));
  const [servers, raft, http] = [addresses.slice(0, 3), addresses.slice(3, 6), addresses.slice(6)];
  const processes = servers.map((address, i) => {
    const flags = {
      name: `s${i}`, "data-dir": join(dir, `s${i}`), expect: 3, join: raft, "member-ttl": `${memberTTL}ms`, "log-level": "error",
      "grpc-addr": address, "raft-addr": raft[i], "http-addr": http[i],
    };
    const child = spawn(berth, ["serve", ...Object.entries(flags).map(([name, value]) => `--${name}=${value}`)], { stdio: ["ignore", "ignore", "inherit"] });
    process.once("exit", () => child.kill("SIGKILL"));
    return { child, exited: once(child, "exit") };
  });
  const client = new Client(servers);
  await eventually("three voters", async () => {
    const status = await client.call("Cluster.Status", {});
    return status.servers.filter((/** @type {{ role: string }} */ s) => ["LEADER", "FOLLOWER"].includes(s.role)).length === 3;
  });
  /** @param {number} i */
  async function kill(i) {
    processes[i].child.kill("SIGKILL");
    await processes[i].exited;
  }
  return {
    servers,
    client,
    kill,
    leader: async () => Number((await client.call("Cluster.Status", {})).leader.slice(1)),
    async stop() {
      client.close();
      await Promise.all(servers.map((_, i) => kill(i)));
      await rm(dir, { recursive: true });
    },
  };
}

/**
 * Starts a TCP proxy for each server. While a server is cut off, data is delayed and no connection
 * is closed, as in a real partition.
 * @param {string[]} servers
 */
export async function startNetwork(servers) {
  /** @type {Set<{ socket: Socket, server: string }>} */
  const links = new Set();
  /** @type {string[]} */
  let unreachable = [];
  const apply = () => links.forEach(({ socket, server }) => (unreachable.includes(server) ? socket.pause() : socket.resume()));
  const proxies = servers.map((server) =>
    createServer({ noDelay: true }, (near) => {
      const far = connect({ host: "127.0.0.1", port: Number(server.split(":")[1]), noDelay: true });
      for (const [socket, other] of [[near, far], [far, near]]) {
        socket.on("data", (data) => other.write(data)).on("error", () => {});
        socket.on("close", () => unreachable.includes(server) || other.end());
        links.add({ socket, server });
      }
      apply();
    }),
  );
  const addresses = await Promise.all(proxies.map(listen));
  return {
    /** @param {string} server */
    translate: (server) => addresses[servers.indexOf(server)],
    /** @param {string[]} list The servers to cut off. All others become reachable. */
    cut(list) {
      unreachable = list;
      apply();
    },
    stop() {
      for (const proxy of proxies) proxy.close();
      for (const { socket } of links) socket.destroy();
    },
  };
}
