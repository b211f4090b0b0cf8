// Implements `key`, the second argument of a change. It checks each call, and collects the effects in a new header,
// which is stored in the same write as the change.

/// <reference lib="esnext.temporal" />
/** @import { Key as PublicKey } from "../index.js" */
/** @import { Fields, Header } from "./header.js" */
/** @import { Owner } from "./owner.js" */
import { randomUUID } from "node:crypto";
import { inspect, types } from "node:util";
import { AHEAD_MAX_MS, EARLIEST } from "./alarm.js";
import { encodeArgs } from "./args.js";
import { Entry, idempotencyKeyOf, RETRY_SEPARATOR } from "./header.js";
import { encode, isContainer } from "./value.js";

// The same limits as in Go's packages jobrow and placement.
export const NAME_BYTES_MAX = 64;
export const ID_BYTES_MAX = 512;
export const ENTRIES_BYTES_MAX = 1 << 20;
export const FINISHING_BYTES_MAX = 3 << 20;
const KEY_BYTES_MAX = 512;
const KIND = /^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$/;

const CONTROL = /\p{Cc}/u;

const SCHEDULE_OPTIONS = ["id", "at", "args"];

/** A Draft collects what one change does through its `key`. A call that throws has no effect. */
export class Draft {
  #owner;
  #jobNames;
  #bytesMax;
  #traceparent;
  #isOpen = true;
  /** @type {string | undefined} the value as JSON when the change called delete */
  deletedText;

  /**
   * @param {Header} header before the change
   * @param {Owner} owner
   * @param {ReadonlySet<string>} jobNames
   * @param {boolean} isRequest other changes get a higher limit, or two full keys could never reply to each other
   * @param {string | undefined} traceparent for the new entries
   */
  constructor(header, owner, jobNames, isRequest, traceparent) {
    this.header = header;
    this.#owner = owner;
    this.#jobNames = jobNames;
    this.#bytesMax = isRequest ? ENTRIES_BYTES_MAX : FINISHING_BYTES_MAX;
    this.#traceparent = traceparent;
  }

  close() {
    this.#isOpen = false;
  }

  /**
   * @param {string} usage
   * @param {unknown[]} surplus the extra arguments, which JavaScript would silently ignore
   */
  checkCall(usage, surplus) {
    if (!this.#isOpen) throw new TypeError(`key works only inside its change, so nothing would store this ${usage}`);
    if (surplus.length > 0) throw new TypeError(`too many arguments: write ${usage}`);
  }

  /**
   * @param {string} name
   * @param {any} options
   */
  schedule(name, options = {}) {
    if (!this.#jobNames.has(name)) {
      throw new TypeError(`the option jobs has no job ${inspect(name)}: pass { jobs: { async name(job) { ... } } } to State.open`);
    }
    // Reject schedule(name, time). A time has no fields, so it would pass as empty options, and the job would run now.
    const isTime = types.isDate(options) || isInstant(options);
    const isOptions = isContainer(options) && !Array.isArray(options) && !isTime;
    if (!isOptions || Object.keys(options).some((option) => !SCHEDULE_OPTIONS.includes(option))) {
      throw new TypeError("the only options of schedule are id, at and args: write key.schedule(name, { args: { ... } })");
    }
    const { id, at, args } = /** @type {any} */ (options);
    const replaced = id === undefined ? undefined : this.#jobWith(id);
    const job = { t: this.#newToken(), name, id, at: at === undefined ? Date.now() : toMilliseconds(at), args: encodeArgs(name, args) };
    // A failed attempt may have had its side effect, so a retry keeps the idempotency key. Its whole token is still new,
    // so that a running attempt of the replaced job can store nothing.
    if (replaced && isRetry(job, replaced.fields())) job.t += RETRY_SEPARATOR + idempotencyKeyOf(replaced.token);
    const others = replaced ? this.header.without((entry) => entry === replaced) : this.header;
    this.#add(others, job);
    return idempotencyKeyOf(job.t);
  }

  /** @param {string} id */
  cancel(id) {
    const job = this.#jobWith(id);
    if (job) {
      this.header = this.header.without((entry) => entry === job);
    } else if (this.header.entries.some((entry) => !entry.isMessage && entry.name === id)) {
      throw new TypeError(
        `cancel(${inspect(id)}) would remove nothing, because that is the name of a job, and no job's id: ` +
        "schedule the job with an id that is no job's name, and pass that id",
      );
    }
  }

  /**
   * @param {string} kind
   * @param {string} key
   * @param {string} name
   * @param {unknown} args
   */
  send(kind, key, name, args) {
    checkReceiver(kind, key);
    checkName("the name of a message", name);
    const now = Date.now();
    // A receiver's floor starts at zero, and the stamp must be above it, even if a test's fake clock starts at zero.
    const stamp = Math.max(now, 1);
    this.#add(this.header, { t: this.#newToken(), name, at: now, args: encodeArgs(name, args), to: `${kind}/${key}`, stamp });
  }

  /** @param {object} value */
  delete(value) {
    this.deletedText = encode(value);
    this.header = this.header.afterDelete();
  }

  /** @param {string} id */
  #jobWith(id) {
    checkText("the id of a job", id, ID_BYTES_MAX);
    return this.header.entries.find((entry) => entry.id === id);
  }

  /**
   * Adds an entry to the header. Only this method checks the header's size, so that a full header can still record
   * failed attempts, and its jobs can finish. A replacement that needs no further room is always allowed.
   *
   * @param {Header} others
   * @param {Fields} fields
   */
  #add(others, fields) {
    const header = others.with(new Entry({ ...fields, traceparent: this.#traceparent }));
    if (header.entriesBytes > Math.max(this.#bytesMax, this.header.entriesBytes)) {
      throw new RangeError(
        `the jobs and messages of ${this.#owner.identity} would have ${header.entriesBytes} bytes of JSON, and the limit is ${this.#bytesMax >> 20} MiB: ` +
        "wait until some have finished, or use more keys",
      );
    }
    this.header = header;
  }

  /**
   * A token starts with the current epoch. If the agent finds a token with an earlier epoch, it knows that a previous
   * owner may already have begun an attempt.
   */
  #newToken() {
    // randomUUID is far cheaper than randomBytes. The first and last parts of a UUID together are 80 random bits.
    const uuid = randomUUID();
    return `${this.#owner.epoch}-${uuid.slice(0, 8)}${uuid.slice(24)}`;
  }
}

/**
 * The object that a change gets as `key`. Its methods do not use `this`, so a change may destructure them.
 *
 * @implements {PublicKey}
 */
export class Key {
  /**
   * @param {Draft} draft
   * @param {object} value the change's first argument
   */
  constructor(draft, value) {
    /** @type {PublicKey["schedule"]} */
    this.schedule = (name, options, ...surplus) => {
      draft.checkCall("key.schedule(name, { id, at, args })", surplus);
      draft.schedule(name, options); // a result would end a chain such as key.schedule("a") || key.cancel("b")
    };
    /** @type {PublicKey["scheduleWithToken"]} */
    this.scheduleWithToken = (name, options, ...surplus) => {
      draft.checkCall("key.scheduleWithToken(name, { id, at, args })", surplus);
      return draft.schedule(name, options);
    };
    /** @type {PublicKey["cancel"]} */
    this.cancel = (id, ...surplus) => {
      draft.checkCall("key.cancel(id)", surplus);
      draft.cancel(id);
    };
    /** @type {PublicKey["send"]} */
    this.send = (kind, key, name, args, ...surplus) => {
      draft.checkCall("key.send(kind, key, name, args)", surplus);
      draft.send(kind, key, name, args);
    };
    /** @type {PublicKey["delete"]} */
    this.delete = (...surplus) => {
      draft.checkCall("key.delete()", surplus);
      draft.delete(value);
    };
  }

  /**
   * Catches a change whose second parameter was meant for something else. If add(counter, amount) were passed to
   * update, it would get the Key as its amount, and store "0[object Object]".
   */
  [Symbol.toPrimitive]() {
    throw new TypeError("the second argument of a change is no text or number, but has schedule, cancel, send and delete");
  }
}

/**
 * Reports whether a new job retries the job that it replaces.
 *
 * @param {Fields} job
 * @param {Fields} replaced
 */
function isRetry(job, replaced) {
  const hasFailed = Boolean(replaced.tries || replaced.error) || replaced.t.includes(RETRY_SEPARATOR);
  return hasFailed && job.name === replaced.name && job.args === replaced.args;
}

/**
 * @param {string} what
 * @param {unknown} name of a job or a message
 */
export function checkName(what, name) {
  checkText(what, name, NAME_BYTES_MAX);
}

/**
 * @param {string} what
 * @param {unknown} text
 * @param {number} bytesMax
 */
function checkText(what, text, bytesMax) {
  // JSON can carry half of a surrogate pair, but Go would decode it as another character.
  if (typeof text !== "string" || text === "" || !text.isWellFormed()) {
    throw new TypeError(`${what} is ${inspect(text)}: pass a string that is not empty, and is valid Unicode`);
  }
  const bytes = Buffer.byteLength(text);
  if (bytes > bytesMax) throw new RangeError(`${what} has ${bytes} bytes, and the limit is ${bytesMax}`);
}

/**
 * Throws if a receiver's identity is invalid. Such a message could never be delivered, and would stay in its sender's
 * row for ever.
 *
 * @param {unknown} kind
 * @param {string} key
 */
function checkReceiver(kind, key) {
  if (typeof kind !== "string" || !KIND.test(kind)) {
    throw new TypeError(`the receiver's kind ${inspect(kind)} is invalid: write key.send("wallet", "42", name, args), with the kind of a --route`);
  }
  checkText("the receiver's key", key, KEY_BYTES_MAX);
  if (CONTROL.test(key)) throw new TypeError(`the receiver's key ${inspect(key)} has a control character`);
}

/**
 * Unlike instanceof, the tag also matches an Instant of a polyfill, and needs no Node.js that is built with Temporal.
 *
 * @param {any} value
 * @returns {value is Temporal.Instant}
 */
function isInstant(value) {
  return value?.[Symbol.toStringTag] === "Temporal.Instant";
}

/** @param {unknown} time the option at */
function toMilliseconds(time) {
  let at = time;
  if (types.isDate(time)) at = time.getTime();
  // An Instant has nanoseconds, and a job must not run before its time.
  if (isInstant(time)) at = time.round({ smallestUnit: "millisecond", roundingMode: "ceil" }).epochMilliseconds;
  const now = Date.now();
  // A time before the year 2000 is usually a mistake: a delay, or seconds instead of milliseconds. But a test's fake
  // clock may start at zero, and such times are then valid.
  const earliest = now < EARLIEST ? 0 : EARLIEST;
  if (typeof at === "number" && at >= earliest && at <= now + AHEAD_MAX_MS) {
    return Math.ceil(at); // the agent takes whole milliseconds
  }
  throw new TypeError(`invalid at ${inspect(time)}: pass a Temporal.Instant, a Date, or milliseconds such as Date.now() + 60_000`);
}
