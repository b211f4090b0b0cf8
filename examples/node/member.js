import { randomUUID } from "node:crypto";
import { EventEmitter } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { NotHandledError } from "./activation.js";
import { backoff } from "./client.js";
import { Incarnation } from "./incarnation.js";
import { Lease, monotonic } from "./lease.js";
import { BerthError, hasReason, milliseconds } from "./protocol.js";
import { parts, resendInterval } from "./reports.js";
import { reachLeader } from "./stream.js";

/** @import { Activation } from "./activation.js" */
/** @import { Client } from "./client.js" */
/** @import { Kind } from "./incarnation.js" */
/** @import { Clock } from "./lease.js" */
/** @import { Stream } from "./stream.js" */

const tickInterval = 50;
/** The member prepares all activations at once, so it declares the largest limit. */
const maxActivating = 10_000;

/**
 * A member. It joins in the background, and joins again whenever its incarnation ends.
 *
 * It emits "joined" with the ID of each new incarnation, "ended" with the reason why one has ended,
 * and "refused" with each error of a server after which it tries again.
 */
export class Member extends EventEmitter {
  #client;
  #description;
  #kinds;
  #now;
  /** @type {Incarnation | undefined} It is set only while its lease has not ended. */
  #incarnation;
  /** @type {Map<string, Promise<void>>} */
  #busy = new Map();
  #requestId = randomUUID();
  #nonce = 0;
  #ttl = 0;
  #leaving = false;
  /** Sends what is due on the current stream, if there is one. */
  #flush = () => {};
  #flushScheduled = false;

  /**
   * @param {Client} client
   * @param {object} config
   * @param {string} config.name
   * @param {string} config.address What callers dial.
   * @param {Record<string, Kind>} config.kinds
   * @param {Record<string, string>} [config.labels]
   * @param {Clock} [config.now]
   */
  constructor(client, { name, address, kinds, labels, now = monotonic }) {
    super();
    this.#client = client;
    this.#description = { name, address, labels, kinds: Object.keys(kinds) };
    this.#kinds = new Map(Object.entries(kinds));
    this.#now = now;
    /** Resolved when the member has left, and rejected if the cluster will never accept it. */
    this.done = this.#run();
  }

  /**
   * Serves a request: runs handler in the identity's activation, and returns its result. A graceful
   * stop waits for the handler without a limit, so a long one should end with activation.signal.
   * It fails with NotHandledError if the handler was not started.
   * @template T
   * @param {string} kind
   * @param {string} key
   * @param {string} epoch The epoch that the caller got from the cluster.
   * @param {(activation: Activation) => T | Promise<T>} handler
   * @returns {Promise<T>}
   */
  async do(kind, key, epoch, handler) {
    const activation = await this.activation(kind, key, epoch);
    if (!activation) throw new NotHandledError("gone");
    return activation.do(handler);
  }

  /**
   * Returns the activation that may serve a request now, or undefined if the caller has to look up
   * the owner again. It starts an identity whose kind settles on placement. It does not hold back
   * the release, so serve requests with do.
   * @param {string} kind
   * @param {string} key
   * @param {string} epoch The epoch that the caller got from the cluster.
   */
  async activation(kind, key, epoch) {
    const incarnation = this.#incarnation;
    if (!incarnation?.lease.valid()) return undefined;
    if (incarnation.find({ kind, key })?.activation.epoch !== epoch) {
      const owner = await this.#client.lookup(kind, key).catch(() => undefined);
      if (owner?.incarnation !== incarnation.id || owner.draining || !incarnation.lease.valid()) return undefined;
      incarnation.activate({ kind, key, epoch: owner.epoch });
    }
    const { activation, started } = incarnation.find({ kind, key }) ?? {};
    await started;
    return activation?.epoch === epoch && activation.mayAct() && !activation.signal.aborted ? activation : undefined;
  }

  /** Stops and releases all activations, and ends the incarnation. */
  leave() {
    this.#leaving = true;
    if (this.#incarnation) this.#beginLeave(this.#incarnation);
    return this.done;
  }

  /** @param {Incarnation} incarnation */
  #beginLeave(incarnation) {
    incarnation.leaving = true;
    incarnation.stopAll(new Error("the member is leaving"));
  }

  async #run() {
    const { servers } = this.#client;
    try {
      for (let next = 0, failures = 0; !this.#leaving || this.#incarnation; next++) {
        const connectTimeout = Math.min(500 * 2 ** Math.floor(failures / servers.length), 3000);
        failures = (await this.#connect(servers[next % servers.length], connectTimeout)) ? 0 : failures + 1;
        if (failures > 0 && failures % servers.length === 0) await sleep(backoff(failures / servers.length - 1));
      }
    } catch (error) {
      this.#incarnation?.lease.end(error);
      throw error;
    } finally {
      await Promise.all(this.#busy.values());
    }
  }

  /**
   * Joins or resumes through one server, and serves the stream until it ends. Returns whether the
   * member was welcomed.
   * @param {string} server
   * @param {number} connectTimeout
   */
  async #connect(server, connectTimeout) {
    const resumed = this.#incarnation?.lease.valid() ? this.#incarnation : undefined;
    const limits = Object.fromEntries(this.#description.kinds.map((kind) => [kind, maxActivating]));
    const request = resumed
      ? { resume: { incarnation: resumed.id, cluster: this.#client.cluster, nonce: ++this.#nonce, maxActivating: limits } }
      : { join: { member: this.#description, retry: { requestId: this.#requestId }, maxActivating: limits } };
    const first = () => (!resumed || resumed.lease.valid() ? request : undefined);
    let stream;
    try {
      stream = await reachLeader({ client: this.#client, first, now: this.#now, connectTimeout }, server);
      if (!stream) return false;
      this.#requestId = randomUUID();
      const { welcome, gone } = stream.response;
      if (gone) resumed?.lease.end(new Error(gone.reason));
      if (!welcome) return false;
      this.#client.cluster ||= welcome.cluster;
      const ttl = milliseconds(welcome.ttl);
      this.#ttl = ttl || this.#ttl;
      const lease = resumed?.lease ?? new Lease(this.#now, stream.sentAt, ttl);
      lease.renew(stream.sentAt, ttl);
      if (!lease.valid()) return false;
      await this.#serve(stream, resumed ?? this.#begin(welcome.incarnation, lease));
      return true;
    } catch (error) {
      if (!(error instanceof BerthError) || hasReason(error, "INVALID_ARGUMENT", "CLUSTER_MISMATCH")) throw error;
      if (hasReason(error, "MEMBER_EXPIRED")) this.#incarnation?.lease.end(error);
      this.#requestId = randomUUID();
      this.emit("refused", error);
      return false;
    } finally {
      stream?.close();
    }
  }

  /**
   * @param {string} id
   * @param {Lease} lease
   */
  #begin(id, lease) {
    const incarnation = new Incarnation(id, lease, this.#kinds, this.#busy, () => this.#scheduleFlush());
    this.#incarnation = incarnation;
    lease.signal.addEventListener("abort", () => {
      this.#incarnation = undefined;
      this.emit("ended", lease.signal.reason);
    });
    if (this.#leaving) this.#beginLeave(incarnation);
    this.emit("joined", id);
    return incarnation;
  }

  /** Lets the reports of one turn of the event loop share a message. */
  #scheduleFlush() {
    if (this.#flushScheduled) return;
    this.#flushScheduled = true;
    setImmediate(() => {
      this.#flushScheduled = false;
      this.#flush();
    });
  }

  /**
   * Serves a stream until it or the incarnation ends.
   * @param {Stream} stream
   * @param {Incarnation} incarnation
   */
  async #serve(stream, incarnation) {
    const { lease, reports } = incarnation;
    let keepalive = { sentAt: stream.sentAt, nonce: "" }; // it has a nonce while it is outstanding
    let [drained, leaveDueAt] = [false, -Infinity];
    const tick = () => {
      const now = this.#now();
      if (!lease.valid() || (keepalive.nonce && now >= keepalive.sentAt + this.#ttl / 2)) return stream.close();
      if (!keepalive.nonce && now >= keepalive.sentAt + this.#ttl / 4) {
        keepalive = { sentAt: now, nonce: String(++this.#nonce) };
        stream.send({ keepalive: { nonce: keepalive.nonce } });
      }
      for (const message of reports.due()) stream.send(message);
      if (this.#leaving && now >= leaveDueAt && (!drained || this.#busy.size === 0)) {
        leaveDueAt = now + resendInterval;
        stream.send(drained ? { leave: {} } : { drain: {} });
      }
    };
    for (const held of parts(incarnation.held())) stream.send({ starting: { held } });
    reports.requeue();
    this.#flush = tick;
    const ticker = setInterval(tick, tickInterval);
    try {
      for (let m; (m = await stream.receive()) && !m.redirect && lease.valid(); ) {
        if (m.alive && m.alive.nonce === keepalive.nonce) {
          lease.renew(keepalive.sentAt, milliseconds(m.alive.ttl));
          this.#ttl = milliseconds(m.alive.ttl) || this.#ttl;
          keepalive.nonce = "";
        }
        for (const held of m.activate?.held ?? []) incarnation.activate(held);
        for (const held of m.stop?.held ?? []) incarnation.stop(held);
        for (const outcome of m.outcome?.outcomes ?? []) reports.settle(outcome);
        if (m.left?.draining) [drained, leaveDueAt] = [true, -Infinity];
        else if (m.left || m.gone) lease.end(new Error(m.gone?.reason ?? "the member has left"));
      }
    } finally {
      clearInterval(ticker);
      this.#flush = () => {};
    }
  }
}
