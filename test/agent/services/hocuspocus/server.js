// Shared documents with a slow database. Hocuspocus acknowledges an edit before it stores it.
import { setTimeout as sleep } from "node:timers/promises";
import { Server } from "@hocuspocus/server";
import * as Y from "yjs";
import { load, save } from "../store.js";

const server = new Server({
  address: "127.0.0.1",
  quiet: true,
  async onLoadDocument({ documentName, document }) {
    const stored = load(documentName);
    if (stored) Y.applyUpdate(document, stored);
  },
  async onStoreDocument({ documentName, document }) {
    await sleep(500);
    save(documentName, Y.encodeStateAsUpdate(document));
  },
});

// This also installs the SIGTERM handler that stores the documents.
await server.listen(Number(process.argv[2]));
