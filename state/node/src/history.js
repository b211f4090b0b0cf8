// Notices that the table has lost commits, as after a failover or a restore. It compares rows with what the database has
// confirmed: when a row is loaded again, and when the agent asks, every few seconds. berth's docs/internals/failover.md has
// the design.

/** @import { Agent } from "./agent.js" */
/** @import { Commit } from "./causes.js" */
/** @import { Copies } from "./copies.js" */
/** @import { OwnTable } from "./own_table.js" */
/** @import { Owner } from "./owner.js" */
/** @import { Copy } from "./table.js" */
/** @import { Witness } from "./witnesses.js" */
import { notStored } from "./error.js";
import { keyOf } from "./owner.js";
import { Witnesses } from "./witnesses.js";

/**
 * @typedef {{ epoch: bigint, version: bigint }} Stored how far a row has come
 *
 * A Confirmed is a state of a row that the database has confirmed. isPurgeable indicates that the row has nothing that a
 * purge would keep, so that its absence proves no loss.
 *
 * @typedef {Stored & { identity: string, isPurgeable: boolean }} Confirmed
 */

/** Limits the keys that wait for the agent's next check. */
const LOST_MAX = 20_000;

export class History {
  #own;
  #agent;
  #copies;
  #witnesses = new Witnesses();
  /**
   * The state of each active key that has had a header. Other rows' writes rely on it, so under the same epoch, the key's
   * version must never stand for another state. It outlasts the key's copy.
   *
   * @type {Map<string, Confirmed>}
   */
  #promised = new Map();
  #hasGoneBack = false;
  /** @type {Set<string>} the keys whose confirmed writes are gone */
  #lost = new Set();

  /**
   * @param {OwnTable} own
   * @param {Agent} agent
   * @param {Copies} copies
   */
  constructor(own, agent, copies) {
    this.#own = own;
    this.#agent = agent;
    this.#copies = copies;
    copies.onEnded = (identity) => (identity === undefined ? this.#promised.clear() : this.#promised.delete(identity));
  }

  /**
   * Follows each load. It throws if the key must not continue under its epoch.
   *
   * @param {Owner} owner
   * @param {Copy} copy
   */
  async recordLoad(owner, copy) {
    const promised = this.#promisedBy(owner);
    const earlier = promised ?? this.#witnesses.find(owner.identity);
    if (earlier && lossOf(earlier, copy) === "write") {
      await this.#prove(earlier).catch(() => {}); // a failure must not fail the load
      // An agent of 0.15.0 cannot release the key, but passes on no commit either.
      if (promised && (await this.#agent.release(owner))) {
        throw notStored(`the database has lost a confirmed write of ${owner.identity}, so the key gets a new epoch`);
      }
    }
    this.record(owner, copy);
  }

  /**
   * Follows each successful write.
   *
   * @param {Owner} owner
   * @param {Copy} copy
   */
  record({ identity }, copy) {
    if (!this.#agent.exists) return;
    const confirmed = this.#witnessOf(identity, copy);
    this.#witnesses.add(confirmed);
    const isRelied = this.#promised.has(identity) || (!copy.header.isEmpty && this.#copies.isTaken(identity));
    if (isRelied) this.#promised.set(identity, confirmedOf(identity, copy));
  }

  /**
   * Follows a write that has failed. The copy is dropped, and the next load must still be compared with it.
   *
   * @param {Owner} owner
   * @param {Copy} copy
   */
  recordFailure({ identity }, copy) {
    if (this.#agent.exists) this.#witnesses.keep(this.#witnessOf(identity, copy));
  }

  /**
   * Returns the state of a key's row with a header, for the agent.
   *
   * @param {Owner} owner
   * @returns {Commit | undefined}
   */
  commitOf(owner) {
    const promised = this.#promisedBy(owner);
    if (!promised || !this.#own.id) return undefined;
    return { table: this.#own.id, row: owner.identity, epoch: String(promised.epoch), version: String(promised.version) };
  }

  /** Looks for the witnesses. After a loss, it releases each key that is ahead of its row. It returns the reply to the agent. */
  async check() {
    await this.#checkWitnesses();
    if (!this.#hasGoneBack) return {};
    const loaded = [...this.#copies.all().map(({ identity, copy }) => confirmedOf(identity, copy)), ...this.#promised.values()];
    const rows = await this.#own.readVersions(loaded.map(({ identity }) => identity));
    for (const confirmed of new Map(loaded.map((state) => [state.identity, state])).values()) {
      const stored = rows.get(confirmed.identity);
      if (stored && !lossOf(confirmed, stored)) continue; // without its row, a key cannot write
      this.#name(confirmed, stored);
      this.#copies.drop(confirmed.identity);
      this.#agent.release(confirmed);
    }
    const keys = [...this.#lost];
    this.#hasGoneBack = false;
    this.#lost.clear();
    return { hasGoneBack: true, keys };
  }

  async #checkWitnesses() {
    const list = this.#witnesses.list();
    // An idle process sends no statement, so that a database which sleeps without them can do so.
    if (list.length === 0 || (this.#copies.isEmpty && list.every(({ checkedAt }) => checkedAt))) return;
    const rows = await this.#own.readVersions(list.map(({ identity }) => identity));
    const suspects = list.filter((witness) => lossOf(witness, rows.get(witness.identity)));
    // The read may have reached a replica, or another tenant's table.
    const [latest] = suspects;
    const inContext = latest?.inContext ?? this.#own.inContext;
    const isLost = latest && (await inContext(() => this.#prove(latest)));
    for (const witness of suspects) {
      if (isLost) this.#name(witness, rows.get(witness.identity));
      rows.delete(witness.identity);
    }
    this.#witnesses.settle(list, rows);
  }

  /**
   * Asks the primary whether it lacks a confirmed state, and records a loss. A table that is being reloaded from a dump, or
   * has been replaced, lacks its ID too. That is no loss, and the claims report it.
   *
   * @param {Confirmed} confirmed
   */
  async #prove(confirmed) {
    if (!(await this.#own.isReached())) return false;
    const stored = await this.#own.readFromPrimary(confirmed.identity);
    if (!lossOf(confirmed, stored)) return false;
    this.#hasGoneBack = true;
    this.#name(confirmed, stored);
    return true;
  }

  /**
   * @param {Confirmed} confirmed
   * @param {Stored | undefined} stored
   */
  #name(confirmed, stored) {
    if (lossOf(confirmed, stored) === "write" && this.#lost.size < LOST_MAX) this.#lost.add(keyOf(confirmed.identity));
  }

  /** @param {Owner} owner */
  #promisedBy({ identity, epoch }) {
    const promised = this.#promised.get(identity);
    return promised?.epoch === epoch ? promised : undefined;
  }

  /**
   * @param {string} identity
   * @param {Copy} copy
   * @returns {Witness}
   */
  #witnessOf(identity, copy) {
    return Object.assign(confirmedOf(identity, copy), { inContext: this.#own.captureContext() });
  }
}

/**
 * @param {string} identity
 * @param {Copy} copy
 * @returns {Confirmed}
 */
function confirmedOf(identity, { epoch, version, text, header }) {
  return { identity, epoch, version, isPurgeable: text === null && header.entries.length + header.deliveryRecords.length === 0 };
}

/**
 * Returns what a row lacks of a confirmed state, if anything.
 *
 * @param {Confirmed} confirmed
 * @param {Stored | undefined} stored
 */
function lossOf(confirmed, stored) {
  const mayBePurged = confirmed.isPurgeable && (!stored || stored.epoch > confirmed.epoch);
  if (mayBePurged) return undefined;
  if (!stored || stored.version < confirmed.version) return "write";
  return stored.epoch < confirmed.epoch ? "claim" : undefined;
}
