import type { MemoryStore } from "./index.js";

/**
 * Returns an empty store in memory, which a unit test passes to `State.open` in place of a pool.
 *
 * It takes only the headers of {@link headersFor}, and so fails each request behind a real agent.
 */
export function memory(): MemoryStore;

/**
 * Returns the headers that berth agent would add to a request for a key.
 *
 * @param identity The kind, a slash and the key, which is not percent-encoded: `"cart/42"`.
 */
export function headersFor(identity: string): Record<string, string>;
