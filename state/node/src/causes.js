// Ties each step of a message to the step before it, which another row has stored. A database that fails over can lose that
// earlier step, and the later one must then not be stored either. Go's package jobrow has the same rules, and berth's
// docs/internals/failover.md has the design.

/** @import { Argument } from "./database.js" */
/** @import { Fields, Header } from "./header.js" */
import { StateError } from "./error.js";

/**
 * A Commit is a state of a row that its database has confirmed. Its numbers are strings, as on the link.
 *
 * @typedef {{ table: string, row: string, epoch: string, version: string }} Commit
 *
 * A Cause is a step of some messages in another row, without which a write must not be stored.
 *
 * @typedef {Commit & { step: "pending" | "applied" | "sent", tokens: string[] }} Cause
 */

/** The arguments of a write that precede those of its causes. */
export const WRITE_ARGUMENTS = 4;

export class MissingCauseError extends StateError {
  /** @param {string} row */
  constructor(row) {
    super(`the write includes a step of a message, and the table lacks the step before it in ${row}, as after a failover`, { mayBeStored: false });
    this.missingRow = row;
  }
}

/** @param {unknown} error of a call */
export function missingRowOf(error) {
  return error instanceof MissingCauseError ? error.missingRow : undefined;
}

/**
 * @param {Commit | undefined} commit undefined if the other side does not report it
 * @param {Cause["step"]} step
 * @param {Fields[]} messages
 * @returns {Cause | undefined}
 */
export function causeOf(commit, step, messages) {
  return commit && { ...commit, step, tokens: messages.map(({ t }) => t) };
}

/**
 * Reports whether the header of a cause's row shows the step.
 *
 * @param {Cause} cause
 * @param {Header} header
 */
export function isIn({ step, tokens }, header) {
  const last = tokens[tokens.length - 1];
  if (step === "applied") return header.hasDeliveryRecord(last); // a receiver applies messages in order
  const pending = header.entries.map((entry) => entry.fields()).filter(({ to, sent }) => to && !sent);
  if (step === "sent") return !pending.some(({ t }) => tokens.includes(t));
  const at = pending.findIndex(({ t }) => t === last);
  return at >= 0 && pending.slice(0, at).every(({ t, to }) => to !== pending[at].to || tokens.includes(t));
}

/**
 * Returns the further arguments of a write: the identity, the epoch and the least version of each row that it needs.
 *
 * @param {Cause[]} causes
 */
export function argumentsOf(causes) {
  return causes.flatMap(({ row, epoch, version }) => [row, BigInt(epoch), BigInt(version)]);
}

/**
 * Is the inverse of argumentsOf, for all arguments of a write.
 *
 * @param {Argument[]} args
 */
export function neededRowsIn(args) {
  const rows = [];
  for (let i = WRITE_ARGUMENTS; i < args.length; i += 3) {
    rows.push({ identity: String(args[i]), epoch: String(args[i + 1]), version: String(args[i + 2]) });
  }
  return rows;
}

/**
 * Reports whether a row still has a commit. If it has another epoch, only its header can tell.
 *
 * @param {{ epoch: bigint, version: bigint } | undefined} stored
 * @param {{ epoch: string, version: string }} commit
 */
export function hasCommit(stored, { epoch, version }) {
  return stored?.epoch === BigInt(epoch) && stored.version >= BigInt(version);
}
