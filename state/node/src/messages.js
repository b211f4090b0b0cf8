// The receiver's side of messages. A sender repeats a delivery until it is acknowledged. So the receiver stores each
// message's change together with the message's token, as a delivery record, and skips a message that has such a record.
// A delivery that applies nothing writes nothing. berth's docs/internals/jobs.md explains why that is safe.

/** @import { MessageHandler } from "../index.js" */
/** @import { Commit } from "./causes.js" */
/** @import { Row } from "./change.js" */
/** @import { Fields } from "./header.js" */
/** @import { Parts } from "./jobs.js" */
/** @import { Owner } from "./owner.js" */
import { decodeArgs } from "./args.js";
import { causeOf } from "./causes.js";
import { HandlerError, notStored, StateError } from "./error.js";
import { keyOf, kindOf } from "./owner.js";

/**
 * The same limit as in Go's package jobrow. While a key has this many delivery records, further messages wait in their
 * senders' rows.
 */
export const DELIVERY_RECORDS_MAX = 20_000;

/**
 * @typedef {object} Delivery
 * @property {string} from
 * @property {Fields[]} messages in the sender's order
 * @property {boolean} [isForget]
 * @property {Commit} [commit] of the sender's row
 * @property {boolean} [needsWrite] even if the receiver has all the messages
 *
 * @typedef {object} Outcome
 * @property {number} applied how many messages are stored, counted from the first
 * @property {number} [floor] the receiver's floor, if the next message was not above it
 * @property {Error} [error] the error, if the next message has failed in another way
 */

/**
 * Is thrown for a message whose stamp is not above the receiver's floor. It may be a late copy of a message whose
 * delivery record is already forgotten. If it is no copy, its sender retries it with a higher stamp.
 */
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
   * Applies and stores the messages of a delivery in their order, up to the first that is rejected or fails.
   *
   * @param {Owner} owner
   * @param {Delivery} delivery
   * @returns {Promise<Outcome>}
   */
  async receive(owner, delivery) {
    const { isForget, messages } = delivery;
    if (isForget) return this.#forget(owner, delivery);
    // Each message is a separate call, so that one that fails does not undo the earlier ones. The calls still share a
    // write.
    const results = await Promise.allSettled(messages.map(async (_, i) => {
      await this.#parts.store(owner, (row) => this.#apply(owner, delivery, i, row));
    }));
    const applied = results.findIndex(({ status }) => status === "rejected");
    if (applied < 0) return { applied: messages.length };
    const { reason } = /** @type {PromiseRejectedResult} */ (results[applied]);
    if (reason instanceof BelowFloor) return { applied, floor: reason.floor };
    // An error of any other class comes from the application's code, for example from its option deadline.
    const isClassified = reason instanceof StateError || reason instanceof HandlerError;
    return { applied, error: isClassified ? reason : new HandlerError(reason) };
  }

  /**
   * @param {Owner} owner
   * @param {Delivery} delivery
   * @param {number} i the position of the message
   * @param {Row} row
   * @returns {Row}
   */
  #apply(owner, { from, messages, commit, needsWrite }, i, row) {
    const { t: token, name, args, stamp = 0, traceparent } = messages[i];
    const previous = messages[i - 1];
    const { header } = row;
    if (previous && !header.hasDeliveryRecord(previous.t)) throw notStored("an earlier message of this sender has failed");
    if (header.hasDeliveryRecord(token)) return needsWrite ? { ...row } : row; // a repeat, because an earlier ack was lost
    if (stamp <= header.floor) throw new BelowFloor(header.floor);
    if (header.deliveryRecords.length >= DELIVERY_RECORDS_MAX) {
      throw notStored(`${owner.identity} already has ${DELIVERY_RECORDS_MAX} receipts`);
    }

    const handler = this.#handlers.get(name);
    if (!handler) throw notStored(`the option messages of the kind ${kindOf(owner.identity)} has no ${name} in this release`);
    const message = messageOf(args, { kind: kindOf(from), key: keyOf(from) });
    const received = { text: row.text, header: header.withDeliveryRecord(token, causeOf(commit, "pending", messages.slice(0, i + 1))) };
    return this.#parts.changes.applyOfHandler(owner, (value, key) => handler(value, key, message), received, traceparent);
  }

  /**
   * @param {Owner} owner
   * @param {Delivery} delivery whose sender has stored that its messages have arrived
   * @returns {Promise<Outcome>}
   */
  async #forget(owner, { messages, commit }) {
    const cause = causeOf(commit, "sent", messages);
    await this.#parts.keys.call(owner, ({ text, header }) => ({ text, header: header.withoutDeliveryRecords(messages, cause) }), "agent");
    return { applied: messages.length };
  }
}

/**
 * Returns the third argument of a handler. If the arguments cannot be decoded, only a handler that reads them fails. So a
 * handler that does nothing can drop any message.
 *
 * @param {string | undefined} text of the arguments
 * @param {{ kind: string, key: string }} from
 */
function messageOf(text, from) {
  try {
    return { args: decodeArgs(text), from };
  } catch (error) {
    return {
      get args() { throw error; },
      from,
    };
  }
}
