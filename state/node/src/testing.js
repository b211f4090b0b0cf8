// berth-state/testing lets a unit test run without a database and without an agent.
// testing.d.ts documents the API.

/** @import { MemoryStore as Store } from "../index.js" */
import { MemoryStore, storesByState, TEST_EPOCH } from "./memory.js";
import { MemoryRunner } from "./memory_runner.js";

/** @returns {Store} */
export function memory() {
  return /** @type {any} the declared type is opaque */ (new MemoryStore());
}

/** @param {object} storeOrState */
export async function runJobs(storeOrState) {
  const store = storesByState.get(storeOrState) ?? storeOrState;
  if (!(store instanceof MemoryStore)) {
    throw new TypeError("runJobs takes the result of memory(), or a State that was opened on it: with a pool, berth agent runs the jobs");
  }
  await new MemoryRunner(store).run();
}

/**
 * @param {string} identity kind/key
 * @returns {Record<string, string>}
 */
export function headersFor(identity) {
  const parts = typeof identity === "string" && /^([^/]+)\/(.+)$/s.exec(identity);
  if (!parts) {
    throw new TypeError('invalid identity: pass a kind and a key, such as "cart/42"');
  }
  const [, kind, key] = parts;
  return { "berth-identity": `${kind}/${encodeURIComponent(key)}`, "berth-epoch": String(TEST_EPOCH) };
}
