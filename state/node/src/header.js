// The header is the first line of a row that contains jobs or messages, or has received a message:
//
//   j{"jobs":[{"t":"57344-3f…","name":"answer","at":1799000000000}],"receipts":[],"floor":0}
//
// berth's docs/internals/jobs.md describes the fields. Go's package jobrow has the same operations.

/** @import { Cause } from "./causes.js" */
import { parseEnvelope } from "./envelope.js";
import { notStored } from "./error.js";

/**
 * The stored fields of an entry. An entry is a job, or a message if it has the field `to`.
 *
 * @typedef {object} Fields
 * @property {string} t the token
 * @property {string} name
 * @property {string | undefined} [id]
 * @property {number} at
 * @property {string | undefined} [args] as JSON
 * @property {number | undefined} [tries]
 * @property {string | undefined} [error]
 * @property {number | undefined} [failedAt]
 * @property {number | undefined} [suspects]
 * @property {number | undefined} [hangs]
 * @property {string | undefined} [traceparent]
 * @property {string | undefined} [to]
 * @property {number | undefined} [stamp]
 * @property {boolean | undefined} [sent]
 */

/**
 * A change that the agent's runner makes to an entry, such as the record of a failed attempt.
 *
 * @typedef {Pick<Fields, "t" | "tries" | "error" | "failedAt" | "suspects" | "hangs" | "stamp" | "sent">
 *   & { at?: number, remove?: boolean, cause?: Cause }} Amendment
 */

/** Estimates of the memory that an entry needs besides its text, and that a delivery record needs. */
const ENTRY_OVERHEAD_BYTES = 200;
const DELIVERY_RECORD_BYTES = 64;

const BEFORE_ARGS = ',"args":';

/** Separates the new token of a retry from the token of the job that it retries. */
export const RETRY_SEPARATOR = ".";

/** @param {string} token of a job, whose handler gets the result */
export function idempotencyKeyOf(token) {
  return token.slice(token.indexOf(RETRY_SEPARATOR) + 1);
}

/** An Entry is an immutable job or message. It keeps its JSON, so that a write encodes only the new entries. */
export class Entry {
  /** @param {Fields} fields */
  constructor({ args, ...fields }) {
    // The arguments come last, so that the method fields can split them off.
    const others = JSON.stringify(fields);
    const json = args === undefined ? others : `${others.slice(0, -1)}${BEFORE_ARGS}${args}}`;
    this.token = fields.t;
    this.name = fields.name;
    this.id = fields.id;
    this.at = fields.at;
    this.isMessage = Boolean(fields.to);
    this.json = json;
    // The limit of a header omits the span, or sampling would decide whether a change fits.
    this.bytes = Buffer.byteLength(json) - (fields.traceparent ? ',"traceparent":""'.length + fields.traceparent.length : 0);
  }

  /** @returns {Fields} a new copy */
  fields() {
    const end = this.json.indexOf(BEFORE_ARGS);
    if (end < 0) return JSON.parse(this.json);
    const fields = JSON.parse(`${this.json.slice(0, end)}}`);
    fields.args = this.json.slice(end + BEFORE_ARGS.length, -1);
    return fields;
  }

  /** @param {Amendment} amendment a field that it lacks stays as it is */
  amended({ sent, at, tries, error, failedAt, suspects, hangs, stamp }) {
    const fields = this.fields();
    if (sent) Object.assign(fields, { sent, args: undefined, tries: undefined, error: undefined, failedAt: undefined });
    if (at) fields.at = at;
    if (tries) fields.tries = tries;
    if (error) fields.error = error;
    if (failedAt) fields.failedAt = failedAt;
    if (hangs) fields.hangs = hangs;
    if (suspects !== undefined) fields.suspects = suspects || undefined; // zero removes the field
    // The stamp only rises. Otherwise an amendment that arrives late could put the message below its receiver's floor
    // again.
    if (stamp) fields.stamp = Math.max(fields.stamp ?? 0, stamp);
    return new Entry(fields);
  }
}

/** A Header is immutable, and its methods return a new one. So a change that throws leaves nothing behind. */
export class Header {
  static EMPTY = new Header([], [], 0);

  /**
   * @param {readonly Entry[]} entries in the order in which they were added
   * @param {readonly string[]} deliveryRecords the tokens of the applied messages that their senders may still repeat
   * @param {number} floor the highest stamp of a message whose delivery record is forgotten
   * @param {readonly Cause[]} [causes] of the edits since the last write; they are not stored
   */
  constructor(entries, deliveryRecords, floor, causes) {
    this.causes = causes;
    this.entries = entries;
    this.deliveryRecords = deliveryRecords;
    this.floor = floor;
    let earliest = Infinity;
    let bytes = "[".length;
    for (const entry of entries) {
      if (entry.at < earliest) earliest = entry.at;
      bytes += entry.bytes + ",".length;
    }
    /** The time of the first entry that becomes due, or Infinity. */
    this.earliest = earliest;
    /** The size of the entries as a JSON array. */
    this.entriesBytes = bytes;
  }

  /** An estimate of the memory that the header needs. */
  get memoryBytes() {
    return 2 * this.entriesBytes + ENTRY_OVERHEAD_BYTES * this.entries.length + DELIVERY_RECORD_BYTES * this.deliveryRecords.length;
  }

  /** @param {string} token */
  find(token) {
    return this.entries.findLast((entry) => entry.token === token); // the job that is running is usually a recent one
  }

  /** @param {Entry} entry */
  with(entry) {
    return new Header(this.entries.concat(entry), this.deliveryRecords, this.floor, this.causes);
  }

  /** @param {(entry: Entry) => boolean} isRemoved */
  without(isRemoved) {
    const kept = this.entries.filter((entry) => !isRemoved(entry));
    return kept.length === this.entries.length ? this : new Header(kept, this.deliveryRecords, this.floor, this.causes);
  }

  /**
   * Returns the header of a deleted key, which lacks only the jobs. The pending messages stay, because a committed
   * message must arrive. The delivery records and the floor stay, so that no received message is applied again.
   */
  afterDelete() {
    return this.without((entry) => !entry.isMessage);
  }

  /** @param {Amendment[]} amendments an amendment for an entry that is gone is ignored */
  amended(amendments) {
    const byToken = new Map(amendments.map((amendment) => [amendment.t, amendment]));
    const entries = [];
    const causes = [...this.causes ?? []];
    for (const entry of this.entries) {
      const amendment = byToken.get(entry.token);
      if (!amendment?.remove) entries.push(amendment ? entry.amended(amendment) : entry);
      if (amendment?.cause) causes.push(amendment.cause);
    }
    return new Header(entries, this.deliveryRecords, this.floor, causes.length > 0 ? causes : undefined);
  }

  /** @param {string} token */
  hasDeliveryRecord(token) {
    return this.deliveryRecords.lastIndexOf(token) >= 0;
  }

  /**
   * @param {string} token
   * @param {Cause | undefined} [cause]
   */
  withDeliveryRecord(token, cause) {
    return new Header(this.entries, this.deliveryRecords.concat(token), this.floor, this.#causesWith(cause));
  }

  /**
   * The cause of a delivery's message replaces that of its previous message, which it includes.
   *
   * @param {Cause | undefined} cause
   */
  #causesWith(cause) {
    if (!cause) return this.causes;
    const causes = this.causes ?? [];
    const last = causes.at(-1);
    const isIncluded = last?.step === cause.step && last.row === cause.row && last.tokens.every((token, i) => token === cause.tokens[i]);
    return [...(isIncluded ? causes.slice(0, -1) : causes), cause];
  }

  /**
   * Returns the causes that a table must have. It cannot check those in another table.
   *
   * @param {string} tableId
   */
  causesIn(tableId) {
    return this.causes?.filter(({ table }) => table === tableId) ?? [];
  }

  /** Returns the header as a load would return it after its write. */
  asStored() {
    return this.causes ? new Header(this.entries, this.deliveryRecords, this.floor) : this;
  }

  get isEmpty() {
    return this.entries.length === 0 && this.deliveryRecords.length === 0 && this.floor === 0;
  }

  /**
   * Forgets the delivery records of some messages. An earlier owner of their sender may have been frozen, and still
   * deliver a copy. So the floor rises to the messages' stamps, and rejects such a copy in place of the records.
   *
   * @param {Fields[]} messages
   * @param {Cause | undefined} [cause]
   */
  withoutDeliveryRecords(messages, cause) {
    const forgotten = new Set(messages.map((message) => message.t));
    const floor = Math.max(this.floor, ...messages.map((message) => message.stamp ?? 0));
    const kept = this.deliveryRecords.filter((token) => !forgotten.has(token));
    return new Header(this.entries, kept, floor, kept.length < this.deliveryRecords.length ? this.#causesWith(cause) : this.causes);
  }

  /**
   * Returns the text that a row stores: this header, followed by the rest. An empty header is left out, so that the
   * row is plain JSON again.
   *
   * @param {string | null} rest
   */
  before(rest) {
    if (this.isEmpty) return rest;
    const entries = this.entries.map((entry) => entry.json).join(",");
    return `j{"jobs":[${entries}],"receipts":${JSON.stringify(this.deliveryRecords)},"floor":${this.floor}}\n${rest ?? ""}`;
  }
}

/** @param {string | null} column */
export function hasHeader(column) {
  return column?.startsWith("j") ?? false;
}

/**
 * Splits the text of a row into its header and the rest. It is the inverse of Header.before.
 *
 * @param {string} identity
 * @param {string | null} column
 * @returns {{ header: Header, rest: string | null }}
 */
export function splitHeader(identity, column) {
  if (column === null || !hasHeader(column)) return { header: Header.EMPTY, rest: column };
  const end = column.indexOf("\n");
  const header = end < 0 ? undefined : parseHeader(column.slice(1, end));
  if (!header) throw notStored(`the stored jobs and messages of ${identity} are invalid`);
  return { header, rest: column.slice(end + 1) || null };
}

/**
 * Returns undefined for an invalid header. The load then fails, so that no change overwrites the row.
 *
 * @param {string} line
 */
function parseHeader(line) {
  try {
    const stored = parseEnvelope(line);
    // Go prints an empty list as null.
    /** @type {Fields[]} */
    const jobs = stored.jobs ?? [];
    const deliveryRecords = stored.receipts ?? [];
    const floor = stored.floor ?? 0;
    for (const { args } of jobs) JSON.parse(args ?? "null"); // the agent would reject a report with invalid JSON
    const hasValidEntries = jobs.every(({ t, name, at }) => typeof t === "string" && typeof name === "string" && Number.isInteger(at));
    const hasValidRecords = Array.isArray(deliveryRecords) && deliveryRecords.every((token) => typeof token === "string");
    const isValid = line.startsWith("{") && hasValidEntries && hasValidRecords && Number.isInteger(floor);
    return isValid ? new Header(jobs.map((fields) => new Entry(fields)), deliveryRecords, floor) : undefined;
  } catch {
    return undefined;
  }
}
