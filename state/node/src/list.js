// Turns the rows of the table into the items of State.list.

/** @import { ListedJob, ListedKey } from "../index.js" */
/** @import { Fields } from "./header.js" */
/** @import { Shape } from "./shape.js" */
import { keyOf, NO_EPOCH } from "./owner.js";

/**
 * @param {{ identity: string, column: string }[]} page
 * @param {Shape} shape
 * @param {string} initial as JSON
 * @returns {Generator<ListedKey<any>>}
 */
export function* list(page, shape, initial) {
  for (const { identity, column } of page) {
    // List the stored header, and not the migrated one. A job that a missing step of migrate would schedule does not
    // exist until the key's next load.
    const { text, storedHeader } = shape.read({ identity, epoch: NO_EPOCH }, column);
    const pending = storedHeader.entries.map((entry) => entry.fields()).filter(({ sent }) => !sent);
    // The row of a deleted key may remain for its delivery records or its floor. Skip that key, unless it has pending
    // jobs or messages.
    if (text !== null || pending.length > 0) yield { key: keyOf(identity), value: JSON.parse(text ?? initial), jobs: pending.map(listedJobOf) };
  }
}

/**
 * @param {Fields} fields
 * @returns {ListedJob}
 */
function listedJobOf({ name, id, to, at, tries = 0, error }) {
  return { name, ...(id && { id }), ...(to && { to }), at, attempts: tries, ...(error && { error }) };
}
