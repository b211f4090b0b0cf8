/** @import { Message } from "./protocol.js" */

/** @typedef {{ kind: string, key: string, epoch: string }} Held */
/** @typedef {"confirm" | "released" | "crashed" | "failed" | "refused"} ReportType */

export const resendInterval = 2000;
const itemsPerMessage = 1000;
const itemsInFlight = 4000;

/**
 * Splits a list into parts that fit into one message.
 * @template T
 * @param {T[]} items
 */
export function* parts(items) {
  for (let i = 0; i < items.length; i += itemsPerMessage) yield items.slice(i, i + itemsPerMessage);
}

/** @type {Record<ReportType, (items: { held: Held, reason: string }[]) => Message>} */
const encoders = {
  confirm: (items) => ({ confirm: { held: items.map((item) => item.held) } }),
  released: (items) => ({ released: { held: items.map((item) => item.held) } }),
  crashed: (crashed) => ({ released: { crashed } }),
  failed: (failures) => ({ failed: { failures } }),
  refused: (items) => ({ failed: { failures: items.map((item) => ({ ...item, refused: true })) } }),
};

/** The reports of one incarnation that have no outcome yet. */
export class Reports {
  /** @type {Map<string, { type: ReportType, held: Held, reason: string, dueAt: number, resolve: (ok: boolean) => void }>} */
  #open = new Map();
  #nonce = 0;
  #closed = false;

  /**
   * Queues a report, and returns whether the leader accepted it.
   * @param {ReportType} type
   * @param {Held} activation
   * @param {unknown} [error]
   * @returns {Promise<boolean>}
   */
  add(type, { kind, key, epoch }, error = "") {
    if (this.#closed) return Promise.resolve(false);
    const held = { kind, key, epoch, nonce: String(++this.#nonce) };
    const reason = Buffer.from(String(error).slice(0, 255)).toString(); // a lone surrogate is not UTF-8
    return new Promise((resolve) => this.#open.set(held.nonce, { type, held, reason, dueAt: 0, resolve }));
  }

  /** @param {Message} outcome A HeldOutcome. */
  settle({ held, ok }) {
    this.#open.get(held.nonce)?.resolve(ok);
    this.#open.delete(held.nonce);
  }

  /** Returns the messages for the reports that are new or overdue. */
  *due() {
    const [now, due] = [performance.now(), /** @type {{ type: ReportType, held: Held, reason: string }[]} */ ([])];
    let room = itemsInFlight;
    for (const report of this.#open.values()) {
      if (room-- === 0) break;
      if (report.dueAt > now) continue;
      report.dueAt = now + resendInterval;
      due.push(report);
    }
    for (const [type, encode] of Object.entries(encoders)) {
      for (const part of parts(due.filter((report) => report.type === type))) yield encode(part);
    }
  }

  /** Makes all reports due, for a new stream. */
  requeue() {
    for (const report of this.#open.values()) report.dueAt = 0;
  }

  /** Rejects all present and future reports. */
  close() {
    this.#closed = true;
    for (const report of this.#open.values()) report.resolve(false);
    this.#open.clear();
  }
}
