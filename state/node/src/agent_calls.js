// Passes each call that the agent makes for a key to the part of the State that handles it. berth's
// docs/internals/link.md and jobs.md describe the calls.

/** @import { Alarm } from "./alarm.js" */
/** @import { Row } from "./change.js" */
/** @import { History } from "./history.js" */
/** @import { Jobs } from "./jobs.js" */
/** @import { Keys } from "./keys.js" */
/** @import { Frame } from "./link.js" */
/** @import { Messages, Outcome } from "./messages.js" */
/** @import { Owner } from "./owner.js" */
/** @import { Table } from "./table.js" */
/** @import { DeadlineLock } from "./deadline_lock.js" */
import { NEVER } from "./alarm.js";
import { missingRowOf } from "./causes.js";
import { HandlerError } from "./error.js";
import { describe } from "./link.js";

/**
 * @param {{
 *   keys: Keys, alarm: Alarm | undefined, deadlineLock: DeadlineLock | undefined,
 *   jobs: Jobs | undefined, messages: Messages | undefined, history: History,
 * }} state
 * @param {Owner} owner
 * @param {Frame} call
 * @param {AbortSignal} signal
 * @returns {Promise<Frame>}
 */
export async function serveAgent({ keys, alarm, deadlineLock, jobs, messages, history }, owner, call, signal) {
  const { op } = call;
  if (op === "deadline" && deadlineLock) return timesOf(await deadlineLock.handleAlarm(owner, call.identity, signal), alarm);
  if (op === "deadline" && jobs) return timesOf(await keys.call(owner, undefined, "end"), alarm);
  if (op === "visit") return timesOf(await keys.call(owner, undefined, "visit"), alarm); // the load runs and stores the missing steps
  if (op === "receive" && messages) {
    return { ack: { ...ackOf(await messages.receive(owner, call.delivery)), commit: history.commitOf(owner) } };
  }

  if (op === "run" && jobs) await jobs.run(owner, call.token, call.attempt, signal, call.traceparent);
  else if (op === "amend" && jobs) await jobs.amend(owner, call.amendments);
  else throw new TypeError(`this State has no call ${op}`);
  return {};
}

/**
 * Handles the calls by which the agent watches the database, and returns undefined for any other.
 *
 * @param {{ table: Table, history: History }} state
 * @param {Frame} call
 * @returns {Frame | Promise<Frame> | undefined}
 */
export function serveChecks({ table, history }, { op }) {
  if (op === "history") return history.check();
  if (op === "health") return { isFailing: table.isFailing };
  return op === "probe" ? table.probe().then(() => ({})) : undefined;
}

/**
 * Returns the reply to an alarm or a visit: the times of the key's deadline and of its earliest job or message. The
 * agent sets the key's next alarm by them.
 *
 * @param {Row} row
 * @param {Alarm | undefined} alarm
 */
function timesOf({ text, header }, alarm) {
  const at = alarm?.deadlineOf(text) ?? NEVER;
  return { at: at === NEVER ? undefined : at, jobsAt: header.earliest === NEVER ? undefined : header.earliest };
}

/** @param {Outcome} outcome */
function ackOf({ applied, floor, error }) {
  if (!error) return { applied, floor };
  return { applied, failure: describe(error), isHandlerError: error instanceof HandlerError, missingRow: missingRowOf(error) };
}
