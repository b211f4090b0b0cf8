// Finds the rows that a load would change or give an alarm, and has their owners load them.

/** @import { Alarm } from "./alarm.js" */
/** @import { Shape } from "./shape.js" */
import { NEVER } from "./alarm.js";
import { notStored } from "./error.js";
import { keyOf, NO_EPOCH } from "./owner.js";

/**
 * Returns how many keys were loaded. A key that fails keeps no other from its load.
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
    const keys = page.filter((row) => needsLoad(row, release)).map(({ identity }) => keyOf(identity));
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
 * @param {{ identity: string, column: string }} row
 * @param {{ shape: Shape, alarm: Alarm | undefined }} release
 */
function needsLoad({ identity, column }, { shape, alarm }) {
  try {
    const { text, header, isMigrated } = shape.read({ identity, epoch: NO_EPOCH }, column);
    if (header.entries.length > 0) return true;
    return isMigrated || (alarm !== undefined && alarm.deadlineOf(text) !== NEVER);
  } catch {
    return true; // its owner reports the error
  }
}
