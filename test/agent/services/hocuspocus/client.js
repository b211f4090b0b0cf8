import { setTimeout as sleep } from "node:timers/promises";
import { HocuspocusProvider, HocuspocusProviderWebsocket } from "@hocuspocus/provider";

export const saves = "later";

/**
 * Each visit starts with an empty document, so no client can repair a lost edit.
 * @type {import("../users.js").Visit}
 */
export async function visit(url, user, entry, signal) {
  const websocketProvider = new HocuspocusProviderWebsocket({ url: `${url}/docs/${user.key}` });
  const provider = new HocuspocusProvider({ websocketProvider, name: user.key });
  signal.addEventListener("abort", () => {
    provider.destroy();
    websocketProvider.destroy();
  });
  async function synced() {
    while (!provider.isSynced || provider.hasUnsyncedChanges) await sleep(10, null, { signal });
  }
  provider.attach();
  await synced();
  const entries = provider.document.getArray("entries");
  entries.push([entry]);
  await synced();
  return entries.toArray().map(String);
}
