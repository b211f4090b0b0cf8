// Reports a key's stored jobs and messages to the agent. The agent cannot read the database, so it keeps a mirror of
// each key's header, and starts the entries in that mirror when they are due.

/** @import { Agent } from "./agent.js" */
/** @import { Entry, Fields, Header } from "./header.js" */
/** @import { History } from "./history.js" */
/** @import { Owner } from "./owner.js" */

export class Reports {
  #agent;
  #history;
  /** @type {Set<string>} the identities for which the agent's mirror may contain entries */
  #mirrored = new Set();
  /** @type {Set<string>} the tokens of the jobs whose own result is being stored */
  finishing = new Set();

  /**
   * @param {Agent} agent
   * @param {History} history
   */
  constructor(agent, history) {
    this.#agent = agent;
    this.#history = history;
    agent.onEnded = (identity) => this.#mirrored.delete(identity);
  }

  /**
   * Reports all entries of a loaded row. The load may follow a failed write, which may have added or removed entries
   * nevertheless. Most keys have no entries in the row or in the mirror, and their loads need no report.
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
    // Do not report a job that its own result has removed. The agent would take that for a cancellation, and abort the
    // attempt just before its reply. It learns of the removal from that reply instead.
    const canceled = removed.filter((token) => !this.finishing.has(token));
    const isEmpty = put.length === 0 && canceled.length === 0;
    this.#send(owner, after, isEmpty ? undefined : { put: put.map(forRunner), removed: canceled });
  }

  /**
   * Reports that a running job has stored an update, so that the agent does not take the job for one that hangs.
   *
   * @param {Owner} owner
   * @param {string} token
   */
  afterUpdate(owner, token) {
    this.#agent.report(owner, { updated: token });
  }

  /**
   * @param {Owner} owner
   * @param {Header} header
   * @param {{ put: Fields[], isWhole?: boolean, removed?: string[] } | undefined} report
   */
  #send(owner, header, report) {
    if (header.entries.length > 0) this.#mirrored.add(owner.identity);
    else this.#mirrored.delete(owner.identity);
    if (!report) return;
    const commit = report.put.some(({ to }) => to) ? this.#history.commitOf(owner) : undefined;
    this.#agent.report(owner, { ...report, commit });
  }
}

/**
 * Returns the entries that are new or amended, and the tokens of those that are gone. One pass is enough, because
 * entries keep their order, and new ones are appended.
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
 * Returns the fields that the agent's runner needs. It only starts a job, and so needs no args, but it must deliver a
 * message.
 *
 * @param {Entry} entry
 */
function forRunner(entry) {
  const fields = entry.fields();
  return entry.isMessage ? fields : { ...fields, args: undefined, error: undefined };
}
