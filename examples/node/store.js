// A stand-in for a database, which the processes of one machine can share.
import { createHash } from "node:crypto";
import { appendFile, mkdir, readFile } from "node:fs/promises";
import { join } from "node:path";

/**
 * A fenced store of JSON values. Each value has a file to which all claims and writes are appended,
 * so the file system orders them without a lock. The files are never compacted. In production, use
 * the SQL or Lua of package fence.
 */
export class Store {
  #directory;

  /** @param {string} directory */
  constructor(directory) {
    this.#directory = directory;
  }

  /**
   * Records the epoch and returns the value, or undefined if there is none. No write with a smaller
   * epoch succeeds afterwards.
   * @param {string} name
   * @param {string} epoch
   */
  claim(name, epoch) {
    return this.#append(name, { epoch });
  }

  /**
   * Replaces the value. If it fails, the value may have been replaced, so load it again.
   * @param {string} name
   * @param {string} epoch
   * @param {unknown} value
   */
  async write(name, epoch, value) {
    await this.#append(name, { epoch, value });
  }

  /**
   * Appends a record, and returns the latest value. It fails if a larger epoch has been recorded.
   * @param {string} name
   * @param {{ epoch: string, value?: unknown }} record
   * @returns {Promise<unknown>}
   */
  async #append(name, record) {
    const file = join(this.#directory, createHash("sha256").update(name).digest("hex"));
    await mkdir(this.#directory, { recursive: true });
    await appendFile(file, `${JSON.stringify(record)}\n`, { flush: true });
    let [newest, latest] = [0n, undefined];
    for (const line of (await readFile(file, "utf8")).split("\n").slice(0, -1)) {
      const { epoch, value = latest } = JSON.parse(line);
      if (BigInt(epoch) >= newest) [newest, latest] = [BigInt(epoch), value];
    }
    if (newest > BigInt(record.epoch)) throw new Error(`epoch ${record.epoch} is stale: the newest is ${newest}`);
    return latest;
  }
}
