// The calls that a State makes to the agent that has started its process.
//
// A State keeps a copy of each active key's row in memory. That copy is current only while two things hold:
//
//   1. No other process of the service writes the row. So the agent gives only one State the right to serve a table.
//   2. The key has not moved to another owner. So the agent tells the State when a key's epoch ends.
//
// Opening a State does not take the right to serve, so a script or a parent process may import the module that opens
// it. The State asks for the right at its first call.

/** @import { Copies } from "./copies.js" */
/** @import { Frame, Handler } from "./link.js" */
/** @import { Owner } from "./owner.js" */
import { notStored } from "./error.js";
import { Link } from "./link.js";
import { TEST_EPOCH } from "./memory.js";

/**
 * A Session is one link, with what the State has learned over it. A new link starts without that knowledge.
 *
 * @typedef {object} Session
 * @property {Link} link
 * @property {"none" | "lent" | "own"} right the right to serve; the agent can take a lent right away
 * @property {bigint} endedMax the highest epoch that has ended
 */

/** Returns the address of the agent's link, or undefined if no agent has started this process. */
export function findAgent() {
  const { BERTH_LINK_URL: url, BERTH_AGENT_RUN: run } = process.env;
  if (!url && run) {
    throw new TypeError("this berth-state needs a newer berth agent, which sets BERTH_LINK_URL: upgrade the agent before the library");
  }
  return url ? new URL(url) : undefined;
}

export class Agent {
  #url;
  #kind;
  #copies;
  /** @type {Frame} */
  #hello = {};
  /** @type {Handler} */
  #handle = () => ({});
  /** @type {Session | undefined} */
  #session;
  /** @type {Map<boolean, Promise<void>>} */
  #taking = new Map();
  /** @type {(identity: string) => void} is called when a key's epoch has ended */
  onEnded = () => {};

  /**
   * @param {URL | undefined} url undefined in a test or a script, which has no agent
   * @param {string} kind
   * @param {Copies} copies
   */
  constructor(url, kind, copies) {
    this.#url = url;
    this.#kind = kind;
    this.#copies = copies;
  }

  /** Whether an agent has started this process. That is not so in a unit test or a script. */
  get exists() {
    return this.#url !== undefined;
  }

  /**
   * Connects to the agent, and describes the State. The agent can then call it for a deadline or a job before any
   * request has arrived.
   *
   * @param {{ table: string, tableId: string, steps: number, stepNames: string[], hasDeadline: boolean, canSweep: boolean,
   *   watchesDatabase: boolean, hasJobs?: boolean, jobs?: string[], policies?: object }} state
   * @param {Handler} handle gets the agent's calls, except "table" and "ended"
   */
  open(state, handle) {
    this.#hello = { kind: this.#kind, ...state };
    this.#handle = handle;
    if (this.#url) this.#connect();
  }

  close() {
    this.#session?.link.close();
  }

  /** @param {boolean} isForAgent whether the agent has caused a call, as for a deadline or a job */
  lacksRight(isForAgent) {
    if (!this.#url) return false;
    const right = this.#session?.link.isClosed ? "none" : this.#session?.right;
    return isForAgent ? right === "none" : right !== "own";
  }

  /**
   * Asks the agent for the right to serve. After a start, many keys need the right at the same time, so concurrent
   * callers share one call.
   *
   * @param {boolean} isForAgent
   */
  takeRight(isForAgent) {
    const askOnce = () => this.#askForRight(isForAgent).finally(() => this.#taking.delete(isForAgent));
    return this.#taking.getOrInsertComputed(isForAgent, askOnce);
  }

  /** @param {boolean} isForAgent */
  async #askForRight(isForAgent) {
    const session = this.#connect();
    const call = { op: "serve", tableId: this.#hello.tableId, forRequest: !isForAgent };
    const { epoch = 0 } = await ask(session, call, `cannot serve the kind ${this.#kind}`);
    raiseEnded(session, BigInt(epoch));
    // This link had no right so far. Another process may have served since the previous link closed, so the copies are
    // stale.
    if (session.right === "none") this.#copies.clear();
    if (session.right !== "own") session.right = isForAgent ? "lent" : "own";
  }

  /**
   * Reports whether an owner's epoch has ended. A newly placed key has a higher epoch than all that have ended, so the
   * usual load needs no call to the agent.
   *
   * @param {Owner} owner
   * @returns {Promise<boolean>}
   */
  async hasEnded(owner) {
    const session = this.#session;
    if (!session || owner.epoch > session.endedMax) return false;
    const reply = await ask(session, { op: "check", ...this.#fieldsOf(owner) }, `cannot check the epoch of ${owner.identity}`);
    return reply.hasEnded === true;
  }

  /**
   * @param {Owner} owner
   * @param {number} at
   * @param {"at" | "jobsAt"} field "at" for a deadline, and "jobsAt" for a job or a message
   */
  async setAlarm(owner, at, field = "at") {
    if (!this.#url && owner.epoch === TEST_EPOCH) return; // a unit test calls State.alarm or runJobs itself
    await ask(this.#connect(), { op: "alarm", ...this.#fieldsOf(owner), [field]: at }, `cannot set the alarm of ${owner.identity}`);
  }

  /**
   * @param {Owner} owner
   * @param {object} report of the stored jobs and messages
   */
  report(owner, report) {
    this.#session?.link.send({ op: "stored", ...this.#fieldsOf(owner), report });
  }

  /**
   * Stops a key at once, and reports whether the agent has understood that.
   *
   * @param {Owner} owner
   */
  async release(owner) {
    const reply = await this.#session?.link.callInBackground({ op: "release", ...this.#fieldsOf(owner) });
    return reply !== undefined && !reply.error;
  }

  /**
   * Returns once a key has begun to stop, or with an error once the link has closed.
   *
   * @param {Owner} owner a key that this State has read, so that it has a link
   * @returns {Promise<{ error?: string }>}
   */
  outlast(owner) {
    const { link } = /** @type {Session} */ (this.#session);
    return link.callInBackground({ op: "outlast", ...this.#fieldsOf(owner) });
  }

  /**
   * Asks the agent to have each of the keys loaded by its owner.
   *
   * @param {string[]} keys
   * @returns {Promise<{ failures?: number, failure?: string }>}
   */
  sweep(keys) {
    return ask(this.#connect(), { op: "sweep", tableId: this.#hello.tableId, keys }, `cannot sweep the kind ${this.#kind}`);
  }

  /**
   * @param {Frame} call of the agent
   * @returns {Owner}
   */
  ownerIn({ key, epoch }) {
    return { identity: `${this.#kind}/${key}`, epoch: BigInt(epoch) };
  }

  /** @param {Owner} owner */
  #fieldsOf({ identity, epoch }) {
    return { key: identity.slice(this.#kind.length + 1), epoch: String(epoch) };
  }

  /** Returns the current session. If there is none, or its link has closed, it opens a new link. */
  #connect() {
    if (!this.#url) {
      throw new TypeError("a deadline, a job, a message or a sweep needs berth agent, which has not started this process: call the State in your service");
    }
    if (this.#session && !this.#session.link.isClosed) return this.#session;
    const link = new Link(this.#url, this.#hello, (call, signal) => this.#onCall(session, call, signal));
    /** @type {Session} */
    const session = { link, right: "none", endedMax: 0n };
    this.#session = session;
    return session;
  }

  /**
   * @param {Session} session
   * @param {Frame} call
   * @param {AbortSignal} signal
   */
  #onCall(session, call, signal) {
    if (call.op === "table") return { tableId: this.#hello.tableId };
    if (call.op !== "ended") return this.#handle(call, signal);
    const { identity, epoch } = this.ownerIn(call);
    raiseEnded(session, epoch);
    this.#copies.end(identity);
    this.onEnded(identity);
    return {};
  }
}

/**
 * @param {Session} session
 * @param {Frame} call
 * @param {string} failure
 */
async function ask({ link }, call, failure) {
  const reply = await link.call(call);
  if (reply.error) throw notStored(`${failure}: ${reply.error}`);
  return reply;
}

/**
 * @param {Session} session
 * @param {bigint} epoch
 */
function raiseEnded(session, epoch) {
  if (epoch > session.endedMax) session.endedMax = epoch;
}
