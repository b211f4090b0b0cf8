// Implements State.sweep, which migrates rows and restores alarms without waiting for requests. It reads the whole
// table, and finds the rows that need a migration or an alarm. Only a key's owner may write its row or set its alarm,
// so the sweep asks the agent to have each such key loaded there.
//
// After a restore, the agent sweeps without State.sweep. It then only needs this process to reach the table.

/** @import { Alarm } from "./alarm.js" */
/** @import { Frame } from "./link.js" */
/** @import { Shape } from "./shape.js" */
/** @import { Table } from "./table.js" */
import { NEVER } from "./alarm.js";
import { notStored } from "./error.js";
import { readHeaders } from "./header_page.js";
import { keyOf, NO_EPOCH } from "./owner.js";

/** The time of a row that needs a load for another reason than stored work. */
const UNTIMED = 0;

/**
 * Returns how many keys were loaded. If a key fails, the sweep continues, and throws only at its end.
 *
 * @param {AsyncIterable<{ identity: string, column: string }[]>} pages
 * @param {{ shape: Shape, alarm: Alarm | undefined }} release
 * @param {(keys: string[]) => Promise<{ failures?: number, failure?: string }>} load
 */
export async function sweep(pages, release, load) {
  let count = 0;
  let failures = 0;
  let example;
  for await (const page of pages) {
    const keys = page.filter((row) => loadTime(row, release, true) !== NEVER).map(({ identity }) => keyOf(identity));
    if (keys.length === 0) continue;
    const reply = await load(keys);
    count += keys.length;
    failures += reply.failures ?? 0;
    example ??= reply.failure;
  }
  if (failures > 0) throw notStored(`the sweep has failed for ${failures} of ${count} keys, and is safe to repeat: ${example}`);
  return count;
}

/**
 * Handles a call with which the agent reads the table, for its own sweep or for berth job. It returns undefined for any other call.
 *
 * @param {{ kind: string, table: Table, shape: Shape, alarm: Alarm | undefined }} state
 * @param {Frame} call
 * @returns {Promise<Frame> | undefined}
 */
export function serveSweep(state, call) {
  const { op, identity } = call;
  if (op === "scan") return scan(state, call.key ?? "");
  if (op === "headers") return readHeaders(state.table, state.kind, call).then((page) => ({ page }));
  if (op === "readMark") return state.table.readMark(identity).then((mark) => ({ mark }));
  if (op === "writeMark") return state.table.writeMark(identity, call.mark).then((isWritten) => ({ isWritten }));
  return undefined;
}

/**
 * Skips a row that only lacks a step. To migrate it would prevent a rollback, which the operator must decide.
 *
 * @param {{ kind: string, table: Table, shape: Shape, alarm: Alarm | undefined }} state
 * @param {string} after
 */
async function scan(state, after) {
  const { rows, next } = await state.table.page(state.kind, after);
  const keys = [];
  const times = [];
  for (const row of rows) {
    const time = loadTime(row, state, false);
    if (time === NEVER) continue;
    keys.push(keyOf(row.identity));
    times.push(time);
  }
  return { keys, times, key: next, scanned: rows.length };
}

/**
 * Returns when a row needs a load: the time of its earliest work in Unix milliseconds, UNTIMED, or NEVER.
 *
 * @param {{ identity: string, column: string }} row
 * @param {{ shape: Shape, alarm: Alarm | undefined }} release
 * @param {boolean} migrates whether a missing step is reason enough
 */
function loadTime({ identity, column }, { shape, alarm }, migrates) {
  try {
    const { text, header, isMigrated } = shape.read({ identity, epoch: NO_EPOCH }, column);
    if (migrates && isMigrated) return UNTIMED;
    return Math.max(UNTIMED + 1, Math.min(header.earliest, alarm?.deadlineOf(text) ?? NEVER));
  } catch {
    return UNTIMED; // the load will fail too, and so report the row
  }
}
