// The public methods, and the checks of their arguments.

/** @import { Change, Options, Pool, RequestHeaders } from "../index.js" */
/** @import { Edit } from "./change.js" */
import { editOf, rejectNestedCall } from "./change.js";
import { Database } from "./database.js";
import { Keys } from "./keys.js";
import { ownerOf } from "./owner.js";
import { Table } from "./table.js";
import { encode, isContainer } from "./value.js";

/** @type {WeakMap<Pool, Set<string>>} the tables and kinds that have a State */
const opened = new WeakMap();

/** @template {object} T */
export class State {
  #keys;
  #kind;
  #initial;

  /**
   * @param {Keys} keys
   * @param {string} kind
   * @param {string} initial as JSON
   */
  constructor(keys, kind, initial) {
    if (!(keys instanceof Keys)) {
      throw new TypeError("a State has no public constructor: write await State.open(pool, kind, initial)");
    }
    this.#keys = keys;
    this.#kind = kind;
    this.#initial = initial;
  }

  /**
   * @template {object} T
   * @param {Pool} pool
   * @param {string} kind
   * @param {T} initial
   * @param {Options} options
   * @returns {Promise<State<T>>}
   */
  static async open(pool, kind, initial, options = {}) {
    checkKind(kind);
    const initialText = encodeInitial(initial);
    const tableName = tableNameOf(options);

    const table = new Table(new Database(pool, tableName));
    await table.ensure();
    register(pool, tableName, kind);
    return new State(new Keys(table), kind, initialText);
  }

  // These methods are not async. A nested call must throw, so that it fails the enclosing change.
  // JavaScript would ignore a surplus argument, so delete(headers, id) would erase the whole value.

  /** @param {RequestHeaders} headers */
  get(headers) {
    rejectNestedCall();
    if (arguments.length > 1) {
      return misuse("get takes only the headers: to store a change, write update(headers, change)");
    }
    return this.#call(headers, undefined);
  }

  /**
   * @param {RequestHeaders} headers
   * @param {Change<T>} change
   */
  update(headers, change) {
    rejectNestedCall();
    if (arguments.length > 2) {
      return misuse("update takes the headers and one change: write update(headers, (value) => { first(value); second(value, item); })");
    }
    return this.#call(headers, editOf(change, this.#initial));
  }

  /** @param {RequestHeaders} headers */
  delete(headers) {
    rejectNestedCall();
    if (arguments.length > 1) {
      return misuse("delete takes only the headers, and resets the whole value: to remove a part, write update(headers, (value) => { delete value[name]; })");
    }
    // The row stays. Without its epoch, an earlier owner could claim the key again.
    return this.#call(headers, () => null).then(() => {});
  }

  /**
   * @param {RequestHeaders} headers
   * @param {Edit | undefined} edit
   * @returns {Promise<T>}
   */
  async #call(headers, edit) {
    const text = await this.#keys.call(ownerOf(headers, this.#kind), edit);
    // Each caller gets its own copy, so none can change what the next write stores.
    return JSON.parse(text ?? this.#initial);
  }
}

/** @param {string} message */
function misuse(message) {
  return Promise.reject(new TypeError(message));
}

/** @param {unknown} kind */
function checkKind(kind) {
  if (typeof kind !== "string" || !/^[^/=\s]+$/.test(kind)) {
    throw new TypeError('invalid kind: pass the name before "=" in the --route of berth agent, such as "cart"');
  }
}

/** @param {unknown} initial */
function encodeInitial(initial) {
  if (!isContainer(initial)) {
    throw new TypeError("a change can modify only an object or an array: use an initial value such as { count: 0 }");
  }
  return encode(initial);
}

/** @param {Options} options */
function tableNameOf(options) {
  // A misspelled option would put the values into another application's table.
  const isValid = isContainer(options) && Object.keys(options).every((name) => name === "table");
  if (!isValid) {
    throw new TypeError('the only option is table: write { table: "carts" }');
  }
  const { table = "berth_state" } = options;
  if (typeof table !== "string" || !/^[a-z_][a-z0-9_]{0,62}$/.test(table)) {
    throw new TypeError("invalid table: use up to 63 lowercase letters, digits and underscores, and no digit first");
  }
  return table;
}

/**
 * Rejects a second State for the same rows, which would overwrite the values of the first.
 *
 * @param {Pool} pool
 * @param {string} table
 * @param {string} kind
 */
function register(pool, table, kind) {
  const names = opened.get(pool) ?? new Set();
  const name = `${table}/${kind}`;
  if (names.has(name)) {
    throw new TypeError(`the kind ${kind} already has a State in ${table}: open it once and share it, or use another table`);
  }
  opened.set(pool, names.add(name));
}
