// Migrates a stored value to the shape that this release of the application expects.
//
// A stored value starts with its schema number, which counts the steps of migrate that it has had, as with Schema in
// Go's sqlstate:
//
//   v2:{"items":[]}
//
// An older release that has fewer steps rejects such a row, instead of misreading and overwriting it. The prefix also
// makes the row invalid JSON, so even a version of the library that knows no steps rejects it. If the row has a header
// (see header.js), that comes before the prefix.

/** @import { Change, ChangeWithKey, Options } from "../index.js" */
/** @import { Row, Text } from "./change.js" */
/** @import { Owner } from "./owner.js" */
import { apply, Changes } from "./change.js";
import { notStored } from "./error.js";
import { splitHeader } from "./header.js";
import { isContainer } from "./value.js";

const PREFIX = /^v(\d+):/;

export class Shape {
  /** @type {readonly ChangeWithKey<any>[]} */
  #steps;
  /** @type {Change<any> | undefined} the option migrate, if it is a single function */
  #addFields;
  #changes;

  /**
   * @param {string} initial as JSON
   * @param {Options["migrate"]} migrate
   * @param {ReadonlySet<string> | undefined} jobNames undefined without the options jobs and messages
   */
  constructor(initial, migrate = [], jobNames = undefined) {
    this.#changes = new Changes(initial, [], jobNames); // a step may remove any field
    this.#steps = typeof migrate === "function" ? [] : [...migrate];
    this.#addFields = typeof migrate === "function" ? migrate : undefined;
    const value = JSON.parse(initial);
    /** @type {[string, unknown][]} the top-level fields of the initial value, which each value has */
    this.fields = Array.isArray(value) ? [] : Object.entries(value);
    /** The number of steps. */
    this.schema = this.#steps.length;
    /** The names of the steps' functions, by which the agent notices a step that has moved. */
    this.stepNames = this.#steps.map((step) => String(step.name));
    /** Whether this release can give a row a header. Any release keeps the header that a row has. */
    this.hasJobs = jobNames !== undefined;
  }

  /**
   * Returns what a row stores for a value of this release.
   *
   * @param {Text} text
   */
  columnOf(text) {
    return text === null || this.schema === 0 ? text : `v${this.schema}:${text}`;
  }

  /**
   * Returns a row in the shape of this release, and whether migrate has changed it.
   *
   * @param {Owner} owner
   * @param {string | null} column
   * @returns {Row & { storedHeader: Row["header"], isMigrated: boolean }}
   */
  read(owner, column) {
    const { identity } = owner;
    const { header: storedHeader, rest } = splitHeader(identity, column);
    if (rest === null) return { text: null, header: storedHeader, storedHeader, isMigrated: false }; // the initial value needs no step

    const { schema, text: stored } = splitSchema(rest);
    if (schema > this.schema) {
      throw notStored(
        `${identity} is from a newer release: its schema number is ${schema}, and migrate has ${this.schema} steps here. ` +
        "Run a release with all its steps",
      );
    }
    const before = parseStored(identity, stored);
    const { text, header } = this.#addFields
      ? { text: addOnly(this.#addFields, before, stored), header: storedHeader }
      : this.#runSteps(owner, schema, { text: stored, header: storedHeader });
    const isMigrated = schema < this.schema || text !== stored;
    if (text === null) return { text, header, storedHeader, isMigrated };
    // Add the missing fields of the initial value only after the steps. A step expects the old shape, and would convert
    // a field that already has the new one.
    const after = text === stored ? before : JSON.parse(text);
    return { text: this.#withDefaults(after, text), header, storedHeader, isMigrated };
  }

  /**
   * @param {Owner} owner
   * @param {number} schema of the row
   * @param {Row} row
   */
  #runSteps(owner, schema, row) {
    for (const step of this.#steps.slice(schema)) {
      // After key.delete(), the key has the initial value, which has the newest shape.
      if (row.text !== null) row = this.#changes.apply(owner, step, row);
    }
    return row;
  }

  /**
   * Adds the fields of the initial value that a value lacks. It appends them to the text, because encoding the value
   * again would round large numbers that Go or Python has stored.
   *
   * @param {object} value
   * @param {string} text
   */
  #withDefaults(value, text) {
    const missing = this.fields.filter(([name]) => !Object.hasOwn(value, name));
    if (missing.length === 0 || Array.isArray(value)) return text;
    const added = JSON.stringify(Object.fromEntries(missing));
    if (Object.keys(value).length === 0) return added;
    return `${text.slice(0, text.lastIndexOf("}"))},${added.slice(1)}`;
  }
}

/**
 * Splits a stored value into its schema number and its JSON.
 *
 * @param {string} column
 */
export function splitSchema(column) {
  const [prefix, number] = PREFIX.exec(column) ?? ["", "0"];
  return { schema: Number(number), text: column.slice(prefix.length) };
}

/**
 * Returns the stored object or array, and throws for anything else. A Go service can also store a number or a string,
 * which this library must not overwrite.
 *
 * @param {string} identity
 * @param {string} text
 */
function parseStored(identity, text) {
  try {
    const value = JSON.parse(text);
    if (isContainer(value)) return value;
  } catch {
    // Invalid JSON gets the same error.
  }
  throw notStored(`the stored value of ${identity} is no JSON object or array`);
}

/**
 * Applies a migrate that is a single function. Such a function has no schema number, so it runs at each load, and an
 * older release still accepts its result. Both are safe only if the function does nothing but add fields.
 *
 * @param {Change<any>} migrate
 * @param {object} before
 * @param {string} stored the same as JSON, which is also the result if nothing was added
 */
function addOnly(migrate, before, stored) {
  const { text, value } = apply(migrate, stored);
  // A different text does not prove a change: another language, or a column of the type jsonb, prints the same value in
  // another way.
  return text !== stored && hasAdditions(before, value, "") ? text : stored;
}

/**
 * Reports whether after has more fields than before, at any depth. It throws if they differ in any other way.
 *
 * @param {any} before
 * @param {any} after
 * @param {string} path
 * @returns {boolean}
 */
function hasAdditions(before, after, path) {
  if (before === after) return false;
  if (before === null && after !== undefined) return true; // ??= takes null for a missing field

  const isSameContainer = isContainer(before) && isContainer(after) && lengthOf(before) === lengthOf(after);
  if (!isSameContainer) {
    const changed = path === "" ? "the value" : `the field "${path.replace(/^\./, "")}"`;
    throw new TypeError(
      `migrate has changed or removed ${changed}, but a single function may only add fields: ` +
      "pass a list of steps, as in migrate: [(value) => { ... }]",
    );
  }
  let isAdded = Object.keys(after).length > Object.keys(before).length;
  for (const [name, field] of Object.entries(before)) {
    const fieldPath = Array.isArray(before) ? `${path}[${name}]` : `${path}.${name}`;
    if (hasAdditions(field, Reflect.get(after, name), fieldPath)) isAdded = true;
  }
  return isAdded;
}

/** @param {object} container */
function lengthOf(container) {
  return Array.isArray(container) ? container.length : undefined;
}
