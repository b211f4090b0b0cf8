/** @typedef {() => number} Clock Milliseconds since an arbitrary point. */

/**
 * The default clock. It is never set, but it may stop while the machine is suspended.
 * @type {Clock}
 */
export const monotonic = () => performance.now();

/** The lease of an incarnation or a lock session. Once it has ended, it is never valid again. */
export class Lease {
  #now;
  #expiry;
  #ended = new AbortController();
  /** @type {NodeJS.Timeout | undefined} */
  #timer;

  /**
   * @param {Clock} now
   * @param {number} sentAt The clock's reading before the request was sent.
   * @param {number} ttl
   */
  constructor(now, sentAt, ttl) {
    this.#now = now;
    this.#expiry = sentAt + ttl;
    this.#watch();
  }

  /** Aborted when the lease ends. After a pause it can be late, so call valid before an effect. */
  get signal() {
    return this.#ended.signal;
  }

  /** Reads the clock, and ends the lease if it has expired. */
  valid() {
    if (this.#now() >= this.#expiry) this.end(new Error("the lease has expired"));
    return !this.signal.aborted;
  }

  /**
   * @param {number} sentAt The clock's reading before the request was sent.
   * @param {number} ttl
   */
  renew(sentAt, ttl) {
    if (this.valid()) this.#expiry = Math.max(this.#expiry, sentAt + ttl);
  }

  /** @param {unknown} reason */
  end(reason) {
    clearTimeout(this.#timer);
    this.#ended.abort(reason);
  }

  #watch() {
    if (this.valid()) this.#timer = setTimeout(() => this.#watch(), this.#expiry - this.#now());
  }
}
