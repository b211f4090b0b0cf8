// Keeps berth's alarm set for a key that has jobs or messages. It wakes the key after its owner has died.
//
// Only the reply to the agent's call "deadline" postpones the alarm. So until that reply, an alarm that
// is set also covers each later entry, and a stream of jobs needs no further call.

/** @import { Agent } from "./agent.js" */
/** @import { Header } from "./header.js" */
/** @import { Owner } from "./owner.js" */
import { NEVER } from "./alarm.js";

/** An EntryAlarm is what one batch knows of that alarm. A deadline has its own bound, in alarm.js. */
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
   * Precedes the write of a header. After a crash between the two, the alarm finds nothing due.
   * In the other order, no owner would ever run the job.
   *
   * @param {Header} header
   */
  async cover(header) {
    if (header.earliest >= this.#setFor) return;
    await this.#setting; // after a failure, the batch makes no further call, each of which could wait for its own timeout
    this.#setting = this.#agent.setAlarm(this.#owner, header.earliest, "jobsAt");
    await this.#setting;
    this.#setFor = header.earliest;
  }

  /**
   * Returns the bound for the key's next batch.
   *
   * @param {Header} header after this batch
   * @param {boolean} isAlarm whether the batch ends with a read for the alarm
   */
  async finish(header, isAlarm) {
    // The reply postpones the alarm to the entries that this read has found.
    if (isAlarm) return header.earliest;
    try {
      await this.cover(header); // a row that has just been loaded may have no alarm, as after a restore
    } catch (error) {
      // A read must work without a leader, and the next call tries again.
      process.emitWarning(`cannot set the alarm for the stored jobs and messages of ${this.#owner.identity}: ${error}`, "StateWarning");
    }
    return this.#setFor;
  }
}
