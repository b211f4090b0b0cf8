import { randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { Lease, monotonic } from "./lease.js";
import { duration, hasReason, milliseconds } from "./protocol.js";

/** @import { Client } from "./client.js" */
/** @import { Message } from "./protocol.js" */

/**
 * @typedef {object} Lock
 * @property {string} token The fencing token. Send it with each write.
 * @property {AbortSignal} signal Aborted when the lock is lost or released.
 * @property {() => void} check Throws unless the lock is held. Call it before each side effect.
 * @property {() => Promise<void>} release Call it after the work has stopped, even if the lock is lost.
 */

/** A lock session. It renews its lease in the background. */
export class Session {
  #client;
  #ttl;
  #lease;
  /** @type {Map<string, { token: string, ended: AbortController }>} */
  #claims = new Map();
  /** @type {string[]} The tokens that the latest keepalive reported as lost. */
  #lost = [];

  /**
   * @param {Client} client
   * @param {string} holder A name for people to read.
   * @param {number} [ttl] In milliseconds.
   */
  static async open(client, holder, ttl = 15_000) {
    const sentAt = monotonic();
    const { session } = await client.call("Sessions.OpenSession", { holder, ttl: duration(ttl), retry: { requestId: randomUUID() } });
    return new Session(client, session, sentAt);
  }

  /**
   * @private
   * @param {Client} client
   * @param {Message} session
   * @param {number} sentAt
   */
  constructor(client, session, sentAt) {
    /** @type {string} */
    this.id = session.id;
    this.#client = client;
    this.#ttl = milliseconds(session.ttl);
    this.#lease = new Lease(monotonic, sentAt, this.#ttl);
    this.#lease.signal.addEventListener("abort", () => {
      for (const claim of this.#claims.values()) claim.ended.abort(this.#lease.signal.reason);
    });
    this.#keepAlive(sentAt + this.#ttl / 4).catch((error) => this.#lease.end(error));
  }

  /** @param {number} due When to send the first keepalive. */
  async #keepAlive(due) {
    while (this.#lease.valid()) {
      await sleep(Math.max(0, due - monotonic()), null, { signal: this.#lease.signal });
      if (!this.#lease.valid()) return;
      const sentAt = monotonic();
      try {
        const { ttl, lost } = await this.#client.call("Sessions.KeepSession", { session: this.id }, this.#ttl / 2);
        this.#lost = lost.map((/** @type {Message} */ l) => l.token);
        for (const { name, token } of lost) {
          const claim = this.#claims.get(name);
          if (claim && claim.token === token) claim.ended.abort(new Error("the lock was broken"));
        }
        this.#lease.renew(sentAt, milliseconds(ttl));
        due = sentAt + this.#ttl / 4;
      } catch (error) {
        if (hasReason(error, "LOCK_LOST", "CLUSTER_MISMATCH")) throw error;
        due = monotonic() + this.#ttl / 20;
      }
    }
  }

  /**
   * Acquires an exclusive lock.
   * @param {string} name
   * @param {{ wait?: boolean }} [options] Without wait, it fails with LOCK_HELD if the lock is not free.
   * @returns {Promise<Lock>}
   */
  async acquire(name, { wait = true } = {}) {
    if (this.#claims.has(name)) throw new Error(`the session already has a claim to ${JSON.stringify(name)}`);
    const [claim, requestId] = [{ token: "0", ended: new AbortController() }, randomUUID()];
    this.#claims.set(name, claim);
    const check = () => {
      if (!this.#lease.valid()) throw this.#lease.signal.reason;
      claim.ended.signal.throwIfAborted();
    };
    /** @type {Promise<void> | undefined} */
    let released;
    const release = () => {
      claim.ended.abort(new Error("the lock was released"));
      return (released ??= this.#release(name, claim.token, requestId));
    };
    const patience = wait ? Math.min(this.#ttl / 2, 30_000) : 0;
    const request = { name, session: this.id, stay: wait, wait: duration(patience), retry: { requestId } };
    try {
      for (;;) {
        check();
        const sentAt = monotonic();
        const { held, token } = await this.#client.call("Locks.AcquireLock", request, patience + this.#ttl);
        if (!held || monotonic() - sentAt >= this.#ttl) continue;
        claim.token = token;
        if (this.#lost.includes(token)) throw new Error("the lock was broken");
        check();
        return { token, signal: claim.ended.signal, check, release };
      }
    } catch (error) {
      await release().catch(() => {}); // a failed release has ended the session
      throw error;
    }
  }

  /**
   * If the outcome stays unknown, it ends the session, which frees the lock when the lease expires.
   * @param {string} name
   * @param {string} token
   * @param {string} cancels
   */
  async #release(name, token, cancels) {
    try {
      if (!this.#lease.valid()) return;
      await this.#client.call("Locks.ReleaseLock", { name, session: this.id, token, cancels, retry: { requestId: randomUUID() } });
    } catch (error) {
      if (hasReason(error, "LOCK_LOST", "LOCK_NOT_FOUND", "INVALID_ARGUMENT")) return;
      this.#lease.end(error);
      throw error;
    } finally {
      this.#claims.delete(name);
    }
  }

  /** Frees all locks immediately. Call it after their work has stopped. */
  async close() {
    this.#lease.end(new Error("the session was closed"));
    try {
      await this.#client.call("Sessions.CloseSession", { session: this.id, retry: { requestId: randomUUID() } });
    } catch (error) {
      if (!hasReason(error, "LOCK_LOST")) throw error;
    }
  }
}
