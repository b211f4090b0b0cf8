// Keeps the recently used rows in memory. Dropping one is always safe: its next call loads it again.

/** @import { Owner } from "./owner.js" */
/** @import { Copy } from "./table.js" */

// V8 lets its heap grow to about four times the live data, and each small copy is several objects.
const KEYS_MAX = 20_000;
const BYTES_MAX = 32 << 20;
const ENTRY_BYTES = 300; // for the objects around the two strings

/**
 * Copies has two generations. When the young one is full, it replaces the old one.
 * That approximates "least recently used" without a list.
 */
export class Copies {
  /** @type {Map<string, Copy>} */
  #young = new Map();
  /** @type {Map<string, Copy>} */
  #old = new Map();
  #youngBytes = 0;
  /** @type {Map<string, Copy | undefined>} the keys whose copy is in use, and may be put back */
  #taken = new Map();
  /** @type {(identity?: string) => void} is called when a key's epoch has ended, and without a key when all may have */
  onEnded = () => {};

  get isEmpty() {
    return this.#young.size + this.#old.size + this.#taken.size === 0;
  }

  /** Returns each copy with its identity, also if it is in use. */
  all() {
    return [...this.#young, ...this.#old, ...this.#taken].flatMap(([identity, copy]) => (copy ? { identity, copy } : []));
  }

  /** @param {string} identity */
  isTaken(identity) {
    return this.#taken.has(identity);
  }

  /**
   * Removes a key's copy, and returns it if it has the owner's epoch.
   * Under any other epoch, another process may have changed the row.
   *
   * @param {Owner} owner
   */
  take({ identity, epoch }) {
    const copy = this.#remove(identity);
    this.#taken.set(identity, copy);
    return copy?.epoch === epoch ? copy : undefined;
  }

  /**
   * Discards a key's copy, even one that is in use.
   *
   * @param {string} identity
   */
  drop(identity) {
    this.#remove(identity);
    this.#taken.delete(identity);
  }

  /** @param {string} identity whose epoch has ended */
  end(identity) {
    this.drop(identity);
    this.onEnded(identity);
  }

  clear() {
    this.onEnded();
    this.#young.clear();
    this.#old.clear();
    this.#taken.clear();
    this.#youngBytes = 0;
  }

  /** @param {string} identity */
  #remove(identity) {
    const young = this.#young.get(identity);
    const copy = young ?? this.#old.get(identity);
    if (young) this.#youngBytes -= sizeOf(identity, young);
    this.#young.delete(identity);
    this.#old.delete(identity);
    return copy;
  }

  /**
   * Follows take, and adds a key's copy, unless that was dropped in between.
   *
   * @param {Owner} owner
   * @param {Copy} copy
   */
  put({ identity }, copy) {
    if (!this.#taken.delete(identity)) return;
    const bytes = sizeOf(identity, copy);
    const isFull = this.#young.size >= KEYS_MAX / 2 || this.#youngBytes + bytes > BYTES_MAX / 2;
    if (isFull) {
      this.#old = this.#young;
      this.#young = new Map();
      this.#youngBytes = 0;
    }
    this.#young.set(identity, copy);
    this.#youngBytes += bytes;
  }
}

/**
 * A string takes up to two bytes for each unit of its length.
 *
 * @param {string} identity
 * @param {Copy} copy
 */
function sizeOf(identity, copy) {
  return ENTRY_BYTES + 2 * (identity.length + (copy.text?.length ?? 0)) + copy.header.memoryBytes;
}
