// Tells the agent which jobs and messages a key has stored. The agent starts them from its mirror of the header.

/** @import { Agent } from "./agent.js" */
/** @import { Entry, Header } from "./header.js" */
/** @import { Owner } from "./owner.js" */

export class Reports {
  #agent;
  /** @type {Set<string>} the identities whose mirror may have entries */
  #mirrored = new Set();
  /** @type {Set<string>} the tokens of the jobs whose own result is being stored */
  finishing = new Set();

  /** @param {Agent} agent */
  constructor(agent) {
    this.#agent = agent;
    agent.onEnded = (identity) => this.#mirrored.delete(identity);
  }

  /**
   * A write that has failed may have changed any entry. Most keys have none, and their loads need no report.
   *
   * @param {Owner} owner
   * @param {Header} header
   */
  afterLoad(owner, header) {
    if (header.entries.length > 0 || this.#mirrored.has(owner.identity)) this.whole(owner, header);
  }

  /**
   * @param {Owner} owner
   * @param {Header} header
   */
  whole(owner, header) {
    this.#send(owner, header, { isWhole: true, put: header.entries.map(forRunner) });
  }

  /**
   * @param {Owner} owner
   * @param {Header} before
   * @param {Header} after
   */
  afterWrite(owner, before, after) {
    if (before.entries === after.entries) return;
    const { put, removed } = difference(before.entries, after.entries);
    // The reply to "run" removes a finished job. A report would abort it just before.
    const canceled = removed.filter((token) => !this.finishing.has(token));
    const isEmpty = put.length === 0 && canceled.length === 0;
    this.#send(owner, after, isEmpty ? undefined : { put: put.map(forRunner), removed: canceled });
  }

  /**
   * @param {Owner} owner
   * @param {Header} header
   * @param {object | undefined} report
   */
  #send(owner, header, report) {
    if (header.entries.length > 0) this.#mirrored.add(owner.identity);
    else this.#mirrored.delete(owner.identity);
    if (report) this.#agent.report(owner, report);
  }
}

/**
 * One pass is enough, because the entries keep their order, and new ones come last.
 *
 * @param {readonly Entry[]} before
 * @param {readonly Entry[]} after
 */
function difference(before, after) {
  const amended = [];
  const removed = [];
  let kept = 0;
  for (const entry of before) {
    const next = after[kept];
    if (next?.token === entry.token) {
      if (next !== entry) amended.push(next);
      kept++;
    } else {
      removed.push(entry.token);
    }
  }
  return { put: amended.concat(after.slice(kept)), removed };
}

/**
 * The runner delivers a message, but only starts a job.
 *
 * @param {Entry} entry
 */
function forRunner(entry) {
  const fields = entry.fields();
  return entry.isMessage ? fields : { ...fields, args: undefined, error: undefined };
}
