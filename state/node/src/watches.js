// Yields a key's value after each change. Results of jobs and messages pass no route, so only this shows them.

/** @import { Agent } from "./agent.js" */
/** @import { Row } from "./change.js" */
/** @import { Owner } from "./owner.js" */
import { notStored } from "./error.js";

/** A Watcher waits for news without a timer, and so works under a fake clock. */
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

  /** Returns at once if there has been news since the last call. So a slow caller skips values, and none piles up. */
  async news() {
    if (!this.#hasNews) await new Promise((resolve) => (this.#resume = () => resolve(undefined)));
    this.#hasNews = false;
  }
}

export class Watches {
  #agent;
  /** @type {Map<string, Set<Watcher>>} by identity */
  #watchers = new Map();
  /** @type {Set<string>} the epochs and identities whose stop the agent will report */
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

  /** Follows the close of the State, so each read fails. */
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
    const watchers = this.#watchers.get(owner.identity) ?? new Set();
    const remove = () => {
      if (watchers.delete(watcher) && watchers.size === 0) this.#watchers.delete(owner.identity);
      watcher.wake();
    };
    this.#watchers.set(owner.identity, watchers.add(watcher));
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
   * A request that kept watching would hold up the key's move. All watchers of an activation share one call.
   *
   * @param {Owner} owner
   */
  async #failOnStop(owner) {
    const name = `${owner.epoch} ${owner.identity}`;
    if (!this.#agent.exists || this.#outlasted.has(name)) return;
    this.#outlasted.add(name);
    const { error = "it is moving, or was released" } = await this.#agent.outlast(owner);
    this.#outlasted.delete(name);
    for (const watcher of this.#watchers.get(owner.identity) ?? []) {
      if (watcher.epoch !== owner.epoch) continue;
      watcher.failure = notStored(`the watch of ${owner.identity} has ended: ${error}. Watch it in a new request`);
      watcher.wake();
    }
  }
}
