// Chooses the commits that history.js looks for, as Go's sqlstate does. A failover loses a database's last commits, and a
// pause follows those. So it is enough to keep the last few commits of each short period.

/** @import { Confirmed, Stored } from "./history.js" */
/** @import { InContext } from "./own_table.js" */

const PERIOD_MS = 250;
const PER_PERIOD = 32;
/** Leaves room for the periods between two checks, and for the rows whose writes have failed. */
const WITNESSES_MAX = 1024;
/** How long a witness stays valid without a check. Its row may be deleted and purged meanwhile, which takes a day. */
const AGE_MAX_MS = 3_600_000;

/**
 * A Witness is a confirmed state of a row. inContext runs a function in the context of the claim or the write, by which a
 * pool may have chosen a tenant's table. It is missing if the pool cannot do that, or once a check has found the row.
 *
 * @typedef {Confirmed & { inContext?: InContext | undefined, checkedAt?: number }} Witness
 */

export class Witnesses {
  /** @type {Witness[]} the oldest first */
  #period = [];
  #periodStart = -Infinity;
  /** @type {Map<string, Witness>} by identity, the oldest first */
  #kept = new Map();

  /** @param {Witness} witness that has just been confirmed */
  add(witness) {
    const now = performance.now();
    if (now - this.#periodStart >= PERIOD_MS) {
      this.#endPeriod();
      this.#periodStart = now;
    }
    if (this.#period.push(witness) > PER_PERIOD) this.#period.shift();
    if (this.#kept.has(witness.identity)) this.keep(witness);
  }

  /** @param {Witness} witness stays until the next check */
  keep(witness) {
    this.#kept.delete(witness.identity);
    if (this.#kept.size < WITNESSES_MAX) this.#kept.set(witness.identity, witness);
  }

  #endPeriod() {
    for (const witness of this.#period.splice(0)) this.keep(witness);
  }

  /**
   * Returns the latest witness of a row.
   *
   * @param {string} identity
   */
  find(identity) {
    const witness = this.#kept.get(identity) ?? this.#period.findLast((other) => other.identity === identity);
    return witness && isValid(witness) ? witness : undefined;
  }

  /** Returns the witnesses for a check, the latest first. */
  list() {
    this.#endPeriod();
    for (const witness of this.#kept.values()) if (!isValid(witness)) this.#kept.delete(witness.identity);
    return [...this.#kept.values()].reverse();
  }

  /**
   * Ends the check of a list. Only the latest witnesses stay, for a failover that comes before any further commit. They
   * take on what the check has found, so they follow their rows to other owners.
   *
   * @param {Witness[]} list
   * @param {Map<string, Stored>} intact the rows that lack nothing
   */
  settle(list, intact) {
    let staying = 0;
    for (const witness of list.filter((other) => this.#kept.get(other.identity) === other)) {
      const { identity } = witness;
      const stored = intact.get(identity);
      if (!stored || staying++ >= PER_PERIOD) {
        this.#kept.delete(identity);
        continue;
      }
      const hasChanged = stored.epoch !== witness.epoch || stored.version !== witness.version; // the check reads no value
      this.#kept.set(identity, { identity, ...stored, isPurgeable: witness.isPurgeable || hasChanged, checkedAt: performance.now() });
    }
  }
}

/** @param {Witness} witness */
function isValid({ checkedAt = Infinity }) {
  return performance.now() - checkedAt <= AGE_MAX_MS;
}
