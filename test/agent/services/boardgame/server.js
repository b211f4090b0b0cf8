// A game whose matches exist only in memory, under IDs that the lobby generates.
import { createRequire } from "node:module";
import { game } from "./game.js";

/** @type {typeof import("boardgame.io/dist/types/packages/server.js")} */
const { Server } = createRequire(import.meta.url)("boardgame.io/server");

// The port is passed to listen, which also accepts a host.
const port = /** @type {any} */ ({ port: Number(process.argv[2]), host: "127.0.0.1" });
await Server({ games: [game], origins: false }).run({ port });
