// Implements State.watch, which yields a key's value after each change. Jobs and messages change a value without
// passing through any route of the service, so this is the only way to follow their results.

/** @import { Agent } from "./agent.js" */
/** @import { Row } from "./change.js" */
/** @import { Owner } from "./owner.js" */
import { notStored } from "./error.js";

/** A Watcher is one call of watch. It waits without a timer, so that it also works under a test's fake clock. */
class Watcher {
  /** @type {Error | undefined} set once its key has stopped */
  failure;
  #hasNews = false;
  #resume = () => {};

  /** @param {Owner} owner */
  constructor(owner) {
    this.epoch = owner.epoch;
  }

  wake = () => {
    this.#hasNews = true;
    this.#resume();
  };

  /**
   * Waits until the value may have changed since the last call. There is no queue of values, so a slow caller skips
   * some, and none pile up.
   */
  async news() {
    if (!this.#hasNews) await new Promise((resolve) => (this.#resume = () => resolve(undefined)));
    this.#hasNews = false;
  }
}

export class Watches {
  #agent;
  /** @type {Map<string, Set<Watcher>>} by identity */
  #watchers = new Map();
  /** @type {Set<string>} the keys, each with its epoch, whose stop the agent will report */
  #outlasted = new Set();

  /** @param {Agent} agent */
  constructor(agent) {
    this.#agent = agent;
  }

  /**
   * Makes the watchers of a key read it again.
   *
   * @param {string} identity
   */
  wake(identity) {
    if (this.#watchers.size > 0) this.#watchers.get(identity)?.forEach((watcher) => watcher.wake());
  }

  /** Wakes all watchers after the State has closed. Their next read fails, which ends them. */
  wakeAll() {
    for (const identity of this.#watchers.keys()) this.wake(identity);
  }

  /**
   * @param {Owner} owner
   * @param {() => Promise<Row>} read returns only what is stored
   * @param {string} initial as JSON
   * @param {AbortSignal | undefined} signal
   * @returns {AsyncGenerator<any, never, undefined>}
   */
  async *watch(owner, read, initial, signal) {
    const watcher = new Watcher(owner); // before the first read, so that no change falls between the two
    const watchers = this.#watchers.getOrInsertComputed(owner.identity, () => new Set());
    const remove = () => {
      if (watchers.delete(watcher) && watchers.size === 0) this.#watchers.delete(owner.identity);
      watcher.wake();
    };
    watchers.add(watcher);
    signal?.addEventListener("abort", remove);
    try {
      for (let last; ; await watcher.news()) {
        signal?.throwIfAborted();
        if (watcher.failure) throw watcher.failure;
        const text = (await read()).text ?? initial;
        if (last === undefined) this.#failOnStop(owner);
        if (text !== last) yield JSON.parse(text);
        last = text;
      }
    } finally {
      signal?.removeEventListener("abort", remove);
      remove();
    }
  }

  /**
   * Makes the watchers of a key fail when the key begins to stop. A key moves only after its last request, so a request
   * that kept watching would delay the move. All watchers of a key and epoch share one call to the agent.
   *
   * @param {Owner} owner
   */
  async #failOnStop(owner) {
    const name = `${owner.epoch} ${owner.identity}`;
    if (!this.#agent.exists || this.#outlasted.has(name)) return;
    this.#outlasted.add(name);
    const { error } = await this.#agent.outlast(owner);
    const message = `the watch of ${owner.identity} has ended: ${error ?? "it is moving, or was released"}. Watch it in a new request`;
    this.#outlasted.delete(name);
    for (const watcher of this.#watchers.get(owner.identity) ?? []) {
      if (watcher.epoch !== owner.epoch) continue;
      watcher.failure = notStored(message, { hasMoved: error === undefined });
      watcher.wake();
    }
  }
}
