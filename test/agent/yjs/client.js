// The code of each page. pages.js bundles it.

import { WebsocketProvider } from "y-websocket";
import { Doc } from "yjs";

const doc = new Doc();
export const entries = doc.getMap("entries");

/**
 * Resolves when the server has sent its state.
 * @param {string} url
 * @param {string} room
 */
export function connect(url, room) {
  // Without disableBc, tabs would synchronize through the browser.
  const provider = new WebsocketProvider(url, room, doc, { disableBc: true });
  return new Promise((resolve) => provider.once("sync", resolve));
}
