// Runs onDeadline in a turn of its own, so that it never overwrites a change that it has not seen.
//
// Suppose that onDeadline reads a cart, calls another service, and then deletes the cart. An item that a
// request has added in between would vanish. Two rules prevent that:
//
//   1. The key's other changes wait until the turn ends. Reads do not.
//   2. If the turn ends without a success, as when the agent says stop, onDeadline's changes are refused.
//      The agent then calls it again, with the new value.

/** @import { Alarm } from "./alarm.js" */
/** @import { Edit, Row, Text } from "./change.js" */
/** @import { Keys, Origin } from "./keys.js" */
/** @import { Owner } from "./owner.js" */
import { AsyncResource } from "node:async_hooks";
import { randomUUID } from "node:crypto";
import { closedError, notStored } from "./error.js";
import { checkWaitingCalls } from "./keys.js";
import { header } from "./owner.js";

/** How many failed turns are remembered for rule 2. */
const FAILED_MAX = 10_000;

let uses = 0;

/** A DeadlineLock holds up the changes of a key while its onDeadline runs. A turn is the time for which it is held. */
export class DeadlineLock {
  /** Orders the States by their last use. */
  lastUse = ++uses;
  #keys;
  #alarm;
  #onDeadline;
  /** @type {Map<string, Turn>} those that are running, by nameOf */
  #turns = new Map();
  /** @type {Set<string | undefined>} the tokens of the latest turns that have failed */
  #failed = new Set();
  #isClosed = false;

  /**
   * @param {Keys} keys
   * @param {Alarm} alarm
   * @param {(headers: Record<string, string>, text: Text, signal: AbortSignal) => unknown} onDeadline
   */
  constructor(keys, alarm, onDeadline) {
    this.#keys = keys;
    this.#alarm = alarm;
    this.#onDeadline = onDeadline;
  }

  /**
   * Handles a key's alarm: calls onDeadline if the deadline has passed, and returns the row that has the next one.
   *
   * @param {Owner} owner
   * @param {string} identityHeader
   * @param {AbortSignal} signal ends the turn
   * @returns {Promise<Row>}
   */
  async handleAlarm(owner, identityHeader, signal) {
    if (this.#isClosed) throw closedError(owner);
    const name = nameOf(owner);
    if (this.#turns.has(name)) throw notStored(`onDeadline of ${owner.identity} is still running`);
    const turn = new Turn();
    const headers = { "berth-identity": identityHeader, "berth-epoch": String(owner.epoch), "berth-turn": turn.token };
    this.#turns.set(name, turn);
    try {
      return await Promise.race([this.#runTurn(owner, headers, turn, signal), untilAborted(signal)]);
    } finally {
      if (turn.isUnfinished) this.#refuse(turn);
      this.#turns.delete(name);
      turn.release();
    }
  }

  /**
   * @param {Owner} owner
   * @param {Record<string, string>} headers
   * @param {Turn} turn
   * @param {AbortSignal} signal
   */
  async #runTurn(owner, headers, turn, signal) {
    // Only the stored value and the clock count, because an alarm can be early, repeated or needless.
    const { text: before } = await this.#keys.call(owner, undefined, "begin");
    const isDue = this.#alarm.deadlineOf(before) <= Date.now();
    if (isDue) {
      signal.throwIfAborted();
      turn.known = [before];
      turn.isUnfinished = true;
      await this.#onDeadline(headers, before, signal);
      signal.throwIfAborted();
      turn.isUnfinished = false;
    }

    const row = await this.#keys.call(owner, undefined, "end");
    const after = row.text;
    // A success would be followed by the same call, for ever. After a failure, the leader backs off.
    if (isDue && after === before) {
      turn.isUnfinished = true; // it may not have awaited its work
      throw new TypeError(`onDeadline has left the deadline of ${owner.identity} as it was: remove or move it with update or delete`);
    }
    return row;
  }

  /** @param {Row} row */
  deadlineOf({ text }) {
    return this.#alarm.deadlineOf(text);
  }

  /** @param {Turn} turn */
  #refuse({ token }) {
    this.#failed.add(token);
    if (this.#failed.size > FAILED_MAX) this.#failed.delete(this.#failed.values().next().value);
  }

  /**
   * Does what Keys.call does, under the two rules.
   *
   * @param {Owner} owner
   * @param {Edit | undefined} edit
   * @param {unknown} headers of the call
   * @param {Origin} origin
   * @returns {Promise<Row>}
   */
  call(owner, edit, headers, origin = "request") {
    this.lastUse = ++uses;
    const token = header(headers, "Berth-Turn");
    const running = this.#turns.get(nameOf(owner));
    const isOwn = running !== undefined && running.token === token;
    if (this.#isClosed && !isOwn) throw closedError(owner);

    const checked = edit && token ? this.#unlessFailed(owner, token, edit) : edit;
    if (isOwn) return this.#keys.call(owner, checked && running.onlyIfKnown(owner, checked), "agent");
    const start = async () => this.#keys.call(owner, checked, origin);
    return running && edit ? running.hold(owner, start) : start();
  }

  /**
   * Rule 2. After a success, a task that onDeadline has started may store like one of a request.
   *
   * @param {Owner} owner
   * @param {string} token
   * @param {Edit} edit
   * @returns {Edit}
   */
  #unlessFailed({ identity }, token, edit) {
    return (row) => {
      if (this.#failed.has(token)) throw notStored(`this call of onDeadline has failed or was told to stop, so ${identity} may have changed`);
      return edit(row);
    };
  }

  /** Rejects new calls, except those of a running onDeadline, and waits for the turns. */
  async close() {
    this.#isClosed = true;
    await Promise.all(Array.from(this.#turns.values(), (turn) => turn.released));
  }
}

/** A Turn is one call for a key's alarm. */
class Turn {
  /** Marks the headers that onDeadline gets, and any copy of them. No client can guess it. */
  token = randomUUID();
  /** @type {Text[]} the value as onDeadline knows it: after its last change, or before if that has failed */
  known = [];
  isUnfinished = false;
  /** @type {(() => void)[]} each starts a call that waits */
  #held = [];
  /** @type {PromiseWithResolvers<void>} */
  #release = Promise.withResolvers();
  released = this.#release.promise;

  /**
   * Rule 1.
   *
   * @param {Owner} owner
   * @param {() => Promise<Row>} start
   * @returns {Promise<Row>}
   */
  hold(owner, start) {
    checkWaitingCalls(owner, this.#held.length);
    // A pool may depend on the AsyncLocalStorage of the request, which the turn lacks.
    return new Promise((resolve) => this.#held.push(AsyncResource.bind(() => resolve(start()))));
  }

  /** Starts the held calls in their order, before any new one can overtake them. */
  release() {
    for (const start of this.#held.splice(0)) start();
    this.#release.resolve();
  }

  /**
   * A write that had failed before the turn can still take effect during it.
   *
   * @param {Owner} owner
   * @param {Edit} edit of onDeadline
   * @returns {Edit}
   */
  onlyIfKnown({ identity }, edit) {
    return (row) => {
      const { text } = row;
      if (!this.known.includes(text)) throw notStored(`${identity} has changed since onDeadline began`);
      const edited = edit(row);
      const next = edited.text;
      this.known = [text, next];
      return edited;
    };
  }
}

/**
 * @param {AbortSignal} signal
 * @returns {Promise<never>}
 */
export function untilAborted(signal) {
  return new Promise((_, reject) => signal.addEventListener("abort", () => reject(signal.reason)));
}

/**
 * The name has the epoch, so that a hung onDeadline delays no later activation of its key.
 *
 * @param {Owner} owner
 */
function nameOf({ identity, epoch }) {
  return `${epoch} ${identity}`;
}
