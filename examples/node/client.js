import { randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import grpc from "@grpc/grpc-js";
import { BerthError, hasReason, method, milliseconds } from "./protocol.js";

/** @import { Message } from "./protocol.js" */

/**
 * @typedef {object} Placement
 * @property {string} member
 * @property {string} address
 * @property {string} epoch
 * @property {string} incarnation
 * @property {boolean} draining
 */

const unapplied = ["NO_LEADER", "NO_QUORUM", "UNREACHABLE", "TOO_STALE", "OVERLOADED", "UNSETTLED"];
const rejectedEarly = [grpc.status.UNIMPLEMENTED, grpc.status.UNAUTHENTICATED, grpc.status.PERMISSION_DENIED];

/**
 * How long a server may take, in milliseconds, before the call goes to the next one. It doubles
 * after each round through all servers, so that a slow call can still finish.
 */
const attemptTimeout = 2000;

/**
 * Returns the delay before the next attempt, in milliseconds.
 * @param {number} failures
 */
export const backoff = (failures) => Math.min(20 * 2 ** failures, 500) * (1 + Math.random());

/** A client of one cluster. It retries calls on the other servers. */
export class Client {
  /** The cluster's ID, once a server has named it. */
  cluster = "";
  #credentials;
  #translate;
  /** @type {Map<string, grpc.Client>} */
  #connections = new Map();
  #current = 0;
  #knownIndex = 0n;

  /**
   * @param {string[]} servers gRPC addresses.
   * @param {object} [options]
   * @param {grpc.ChannelCredentials} [options.credentials] For TLS.
   * @param {(address: string) => string} [options.translate] Returns the address at which this
   *   process reaches a server, as through a port forward.
   */
  constructor(servers, { credentials = grpc.credentials.createInsecure(), translate = (address) => address } = {}) {
    if (servers.length === 0) throw new Error("no server is given");
    this.servers = servers;
    this.#credentials = credentials;
    this.#translate = translate;
  }

  /**
   * Returns the owner of an identity, or fails with NOT_PLACED.
   * @param {string} kind
   * @param {string} key
   * @returns {Promise<Placement>}
   */
  async lookup(kind, key) {
    return (await this.call("Placements.Lookup", { kind, key })).placement;
  }

  /**
   * Returns the owner of an identity, and assigns one if there is none.
   * @param {string} kind
   * @param {string} key
   * @returns {Promise<Placement>}
   */
  async place(kind, key) {
    return (await this.call("Placements.Place", { kind, key, retry: { requestId: randomUUID() } })).placement;
  }

  /**
   * Calls any unary method. A write must have a retry.requestId, or be safe to repeat.
   * @param {string} name Such as "Placements.Remove".
   * @param {Message} request
   * @param {number} [timeout] For all attempts together, in milliseconds.
   * @returns {Promise<Message>}
   */
  async call(name, request, timeout = 15_000) {
    const [end, knownIndex] = [performance.now() + timeout, String(this.#knownIndex)];
    let inDoubt; // the error of an attempt that may have been applied
    for (let failures = 0; ; failures++) {
      const server = this.#current;
      const limit = milliseconds(request.wait) + attemptTimeout * 2 ** Math.floor(failures / this.servers.length);
      try {
        return await this.#attempt(this.servers[server], name, request, Math.min(limit, end - performance.now()));
      } catch (error) {
        if (!(error instanceof BerthError) || error.metadata.forgotten) throw error;
        const unknown = error.reason ? error.reason === "OUTCOME_UNKNOWN" : !rejectedEarly.includes(error.code);
        if (!unknown && !hasReason(error, ...unapplied)) throw error;
        if (unknown && request.retry) {
          request = { ...request, retry: { ...request.retry, again: true, knownIndex } };
          inDoubt = error;
        }
        this.#current = (server + 1) % this.servers.length;
        const delay = Math.max(backoff(failures), error.retryAfter);
        if (performance.now() + delay >= end) throw inDoubt ?? error;
        await sleep(delay);
      }
    }
  }

  /**
   * @param {string} server
   * @param {string} name
   * @param {Message} request
   * @param {number} timeout
   * @returns {Promise<Message>}
   */
  #attempt(server, name, request, timeout) {
    const connection = this.#connections.get(server) ?? this.connect(server);
    this.#connections.set(server, connection);
    const { path, requestSerialize, responseDeserialize } = method(name);
    return new Promise((resolve, reject) => {
      /** @type {grpc.requestCallback<Message>} */
      const done = (error, response = {}) => {
        if (error) return reject(new BerthError(error));
        const index = BigInt(response.read?.index ?? 0);
        if (index > this.#knownIndex) this.#knownIndex = index;
        resolve(response);
      };
      connection
        .makeUnaryRequest(path, requestSerialize, responseDeserialize, request, this.metadata(), { deadline: Date.now() + timeout }, done)
        .on("metadata", (headers) => (this.cluster ||= String(headers.get("berth-cluster")[0] ?? "")));
    });
  }

  /**
   * Opens a connection that shares nothing with earlier ones. The caller closes it.
   * @param {string} server
   */
  connect(server) {
    const options = { "grpc.use_local_subchannel_pool": 1, "grpc.max_reconnect_backoff_ms": 1000 };
    return new grpc.Client(this.#translate(server), this.#credentials, options);
  }

  /** Returns the metadata that makes a server of another cluster reject a call. */
  metadata() {
    const metadata = new grpc.Metadata();
    if (this.cluster) metadata.set("berth-cluster", this.cluster);
    return metadata;
  }

  /** Closes the connections. First end the members and sessions that use the client. */
  close() {
    for (const connection of this.#connections.values()) connection.close();
    this.#connections.clear();
  }
}
