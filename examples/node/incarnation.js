import { once } from "node:events";
import { Activation } from "./activation.js";
import { Reports } from "./reports.js";

export { Activation };

/** @import { Lease } from "./lease.js" */
/** @import { Held, ReportType } from "./reports.js" */

/**
 * The application's code for one kind.
 * @typedef {object} Kind
 * @property {(activation: Activation) => Promise<void>} [prepare] Claims and loads the state: records
 *   the epoch at the database in the same step as it reads. It must have no other side effect.
 * @property {(activation: Activation) => Promise<void>} [run] Does background work until
 *   activation.signal is aborted. When it returns, the activation stops, so that work must have ended.
 * @property {boolean} [serial] Whether each activation handles one request at a time.
 */

/** @param {{ kind: string, key: string }} held */
const identityOf = ({ kind, key }) => `${kind}/${key}`;

/** The activations of one incarnation. It follows the leader's orders, and knows no stream. */
export class Incarnation {
  reports = new Reports();
  /** Whether new activations are refused. */
  leaving = false;
  #kinds;
  #busy;
  #onReport;
  /** @type {Map<string, { activation: Activation, started: Promise<unknown> }>} */
  #hosted = new Map();
  /** @type {Set<string>} The epochs that are ending, as EPOCH/KIND/KEY. */
  #ending = new Set();

  /**
   * @param {string} id
   * @param {Lease} lease
   * @param {Map<string, Kind>} kinds
   * @param {Map<string, Promise<void>>} busy For each identity, when its latest activation in this
   *   process is over. All incarnations share it.
   * @param {() => void} onReport
   */
  constructor(id, lease, kinds, busy, onReport) {
    this.id = id;
    this.lease = lease;
    this.#kinds = kinds;
    this.#busy = busy;
    this.#onReport = onReport;
    lease.signal.addEventListener("abort", () => {
      this.reports.close();
      this.stopAll(lease.signal.reason);
    });
  }

  /** @returns {Held[]} */
  held() {
    return Array.from(this.#hosted.values(), ({ activation: { kind, key, epoch } }) => ({ kind, key, epoch }));
  }

  /** @param {{ kind: string, key: string }} identity */
  find(identity) {
    return this.#hosted.get(identityOf(identity));
  }

  /** @param {Held} held */
  activate(held) {
    const [identity, old, kind] = [identityOf(held), this.find(held)?.activation, this.#kinds.get(held.kind)];
    if (this.#ending.has(`${held.epoch}/${identity}`) || (old && BigInt(old.epoch) >= BigInt(held.epoch))) return;
    if (old) {
      old.owned = false;
      old.stop(new Error("the identity has a newer epoch"));
    }
    if (!kind || this.leaving) return void this.#end("refused", held, kind ? "the member is leaving" : "unknown kind");
    const activation = new Activation(held, this.lease, kind.serial);
    const started = this.#start(activation, kind, this.#busy.get(identity));
    const over = started.then(async (ok) => {
      if (ok) await this.#run(activation, kind);
      activation.stop(new Error("the activation has ended"));
      if (this.find(held)?.activation === activation) this.#hosted.delete(identity);
      if (this.#busy.get(identity) === over) this.#busy.delete(identity);
    });
    this.#hosted.set(identity, { activation, started });
    this.#busy.set(identity, over);
  }

  /** @param {Held} held */
  stop(held) {
    const activation = this.find(held)?.activation;
    if (activation?.epoch === held.epoch) activation.stop(new Error("the cluster has asked for a stop"));
    else this.#end("released", held);
  }

  /** @param {unknown} reason */
  stopAll(reason) {
    for (const { activation } of this.#hosted.values()) activation.stop(reason);
  }

  /**
   * Prepares and confirms an activation, and returns whether the cluster accepted it.
   * @param {Activation} activation
   * @param {Kind} kind
   * @param {Promise<void> | undefined} predecessor
   */
  async #start(activation, kind, predecessor) {
    await predecessor;
    try {
      activation.signal.throwIfAborted();
      await kind.prepare?.(activation);
      activation.signal.throwIfAborted();
    } catch (error) {
      await this.#end(activation.signal.aborted ? "released" : "failed", activation, error);
      return false;
    }
    return this.#report("confirm", activation);
  }

  /**
   * Runs a confirmed activation, and releases it once it has stopped and its requests have ended.
   * @param {Activation} activation
   * @param {Kind} kind
   */
  async #run(activation, kind) {
    /** @type {{ error: unknown } | undefined} */
    let crash;
    activation.owned = this.lease.valid() && !activation.signal.aborted;
    try {
      if (activation.owned) await (kind.run ? kind.run(activation) : once(activation.signal, "abort"));
    } catch (error) {
      if (!activation.signal.aborted) crash = { error };
    }
    activation.stop(new Error("the activation has ended"));
    await activation.drained();
    activation.owned = false;
    await this.#end(crash ? "crashed" : "released", activation, crash?.error);
  }

  /**
   * Gives up an epoch, and keeps it from starting again until the outcome has arrived.
   * @param {ReportType} type
   * @param {Held} held
   * @param {unknown} [error]
   */
  async #end(type, held, error) {
    const name = `${held.epoch}/${identityOf(held)}`;
    if (this.#ending.has(name)) return;
    this.#ending.add(name);
    await this.#report(type, held, error);
    this.#ending.delete(name);
  }

  /**
   * @param {ReportType} type
   * @param {Held} held
   * @param {unknown} [error]
   */
  #report(type, held, error) {
    this.#onReport();
    return this.reports.add(type, held, error);
  }
}
