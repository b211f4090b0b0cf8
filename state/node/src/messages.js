// The receiver's side of messages. Each one's change is stored together with its receipt, so a copy changes nothing.

/** @import { MessageHandler } from "../index.js" */
/** @import { Row } from "./change.js" */
/** @import { Fields } from "./header.js" */
/** @import { Parts } from "./jobs.js" */
/** @import { Owner } from "./owner.js" */
import { HandlerError, notStored, StateError } from "./error.js";
import { keyOf, kindOf } from "./owner.js";

/** As in Go's package jobs. Further messages wait in their senders' rows. */
const RECEIPTS_MAX = 20_000;

/**
 * @typedef {{ from: string, isForget?: boolean, messages: Fields[] }} Delivery in the sender's order
 *
 * @typedef {object} Outcome
 * @property {number} applied counts the messages from the first on that are stored
 * @property {number} [floor] if that has refused the next one
 * @property {Error} [error] if the next one has failed otherwise
 */

/** A message may be a copy of one whose receipt is forgotten. If it is not, its sender gives it a higher stamp. */
class BelowFloor extends Error {
  /** @param {number} floor */
  constructor(floor) {
    super();
    this.floor = floor;
  }
}

export class Messages {
  #handlers;
  #parts;

  /**
   * @param {ReadonlyMap<string, MessageHandler<any>>} handlers
   * @param {Parts} parts
   */
  constructor(handlers, parts) {
    this.#handlers = handlers;
    this.#parts = parts;
  }

  /**
   * Stores the messages in order, up to the first that is refused or fails.
   *
   * @param {Owner} owner
   * @param {Delivery} delivery
   * @returns {Promise<Outcome>}
   */
  async receive(owner, { from, isForget, messages }) {
    if (isForget) return this.#forget(owner, messages);
    // Each is a call of its own, and so fails alone. They still share a write.
    const results = await Promise.allSettled(messages.map(async (message, i) => {
      await this.#parts.store(owner, (row) => this.#apply(owner, from, message, messages[i - 1], row));
    }));
    const applied = results.findIndex(({ status }) => status === "rejected");
    if (applied < 0) return { applied: messages.length };
    const { reason } = /** @type {PromiseRejectedResult} */ (results[applied]);
    if (reason instanceof BelowFloor) return { applied, floor: reason.floor };
    // Any other error comes from the application, as from its option deadline.
    const isClassified = reason instanceof StateError || reason instanceof HandlerError;
    return { applied, error: isClassified ? reason : new HandlerError(reason) };
  }

  /**
   * @param {Owner} owner
   * @param {string} from
   * @param {Fields} message
   * @param {Fields | undefined} previous in its delivery
   * @param {Row} row
   * @returns {Row}
   */
  #apply(owner, from, { t: token, name, args, stamp = 0 }, previous, row) {
    const { header } = row;
    if (previous && !header.hasReceipt(previous.t)) throw notStored("an earlier message of this sender has failed");
    if (header.hasReceipt(token)) return row; // an earlier ack was lost
    if (stamp <= header.floor) throw new BelowFloor(header.floor);
    if (header.receipts.length >= RECEIPTS_MAX) throw notStored(`${owner.identity} already has ${RECEIPTS_MAX} receipts`);

    const handler = this.#handlers.get(name);
    if (!handler) throw notStored(`the option messages of the kind ${kindOf(owner.identity)} has no ${name} in this release`);
    const message = { args, from: { kind: kindOf(from), key: keyOf(from) } };
    const received = { text: row.text, header: header.withReceipt(token) };
    return this.#parts.changes.applyOfHandler(owner, (value, key) => handler(value, key, message), received);
  }

  /**
   * @param {Owner} owner
   * @param {Fields[]} messages whose sender has stored that they are sent
   * @returns {Promise<Outcome>}
   */
  async #forget(owner, messages) {
    await this.#parts.keys.call(owner, ({ text, header }) => ({ text, header: header.withoutReceipts(messages) }), "agent");
    return { applied: messages.length };
  }
}
