// Keeps the alarm set for a key that has jobs or messages, which are the entries of its header. While the key has an
// owner, the agent starts due entries by itself. If that owner dies, the alarm activates the key on another member.
//
// Only the State's reply to the agent's call "deadline" postpones the alarm. Until that reply, an alarm that was set
// once also covers each entry with a later time, so a stream of new jobs needs no further call.

/** @import { Agent } from "./agent.js" */
/** @import { Header } from "./header.js" */
/** @import { Owner } from "./owner.js" */
import { NEVER } from "./alarm.js";

/** The agent sets the alarm for an entry at least this far ahead, as in Go's package jobs. */
const RECOVERY_DELAY_MS = 5000;

/** An EntryAlarm tracks that alarm during one batch of calls. alarm.js does the same for a key's deadline. */
export class EntryAlarm {
  #agent;
  #owner;
  #setFor;
  /** @type {Promise<void> | undefined} the batch's last call to the agent */
  #setting;

  /**
   * @param {Agent} agent
   * @param {Owner} owner
   * @param {number} setFor the earliest time of an entry that the alarm is known to cover
   */
  constructor(agent, owner, setFor = NEVER) {
    this.#agent = agent;
    this.#owner = owner;
    this.#setFor = setFor;
  }

  /**
   * Sets the alarm for a header that is about to be written, unless the alarm already covers it. A crash between the
   * two steps causes only a needless alarm. In the other order, it could leave a job that never runs.
   *
   * @param {Header} header
   */
  async cover(header) {
    if (header.earliest >= this.#setFor) return;
    // If an earlier call of this batch has failed, fail with its error. Each further call could wait for its own
    // timeout.
    await this.#setting;
    this.#setting = this.#agent.setAlarm(this.#owner, header.earliest, "jobsAt");
    await this.#setting;
    this.#setFor = header.earliest;
  }

  /**
   * Ends a batch, and returns the earliest time that the alarm is known to cover. The key's next batch starts with that
   * as setFor.
   *
   * @param {Header} before this batch
   * @param {Header} header after this batch
   * @param {boolean} isAlarm whether the batch ends with a read for the alarm
   */
  async finish(before, header, isAlarm) {
    // The reply to the agent will move the alarm to the earliest entry that this read has found.
    if (isAlarm) return header.earliest;
    if (header.entries.length === 0) this.#giveUp(Math.min(this.#setFor, before.earliest));
    try {
      // A row that has just been loaded may have no alarm, for example after a restore of the cluster.
      await this.cover(header);
    } catch (error) {
      // Only warn, because a read must work while the cluster has no leader. The key's next call tries again.
      process.emitWarning(`cannot set the alarm for the stored jobs and messages of ${this.#owner.identity}: ${error}`, "StateWarning");
    }
    return this.#setFor;
  }

  /**
   * Makes the alarm of a key without entries come within seconds, because the cluster has a limited number of alarms.
   * The reply to that alarm ends it, or postpones it to a deadline or a new entry. So nothing can be lost.
   *
   * @param {number} at the time of the entry for which the alarm was set
   */
  #giveUp(at) {
    const now = Date.now();
    if (at === NEVER || at <= now + RECOVERY_DELAY_MS) return; // so a job that was due needs no call
    // Do not wait, because a cancellation must work while the cluster has no leader. After a failure, the alarm stays.
    this.#agent.setAlarm(this.#owner, now, "jobsAt").catch(() => {});
    this.#setFor = NEVER;
  }
}
