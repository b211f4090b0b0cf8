// An ordinary WebSocket game server. /rooms/NAME/ is both the page and the socket of a room.
//
//   node server.js NAME PORT_OR_SOCKET_PATH

import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { WebSocketServer } from "ws";
import { Room } from "./room.js";

const [name = "server", address = "3000"] = process.argv.slice(2);

/** @type {(file: string, type: string) => {body: Buffer, type: string}} */
const load = (file, type) => ({ body: readFileSync(new URL(`public/${file}`, import.meta.url)), type: `${type}; charset=utf-8` });
const files = new Map([
  ["", load("index.html", "text/html")],
  ["page.js", load("page.js", "text/javascript")],
]);

const roomPath = /^\/rooms\/([\w-]{1,64})\/([^?]*)/;

const server = createServer((request, response) => {
  const path = roomPath.exec(request.url ?? "");
  const file = path && files.get(path[2]);
  response.writeHead(file ? 200 : 404, { "Content-Type": file?.type ?? "text/plain" }).end(file?.body ?? "not found; try /rooms/lobby/\n");
});

/** @type {Map<string, Room>} */
const rooms = new Map();

new WebSocketServer({ server, maxPayload: 100 }).on("connection", (socket, request) => {
  const key = roomPath.exec(request.url ?? "")?.[1];
  if (!key) return socket.on("error", () => socket.terminate()).close(1008, "a room's name has 1 to 64 letters, digits, - or _");
  const room = rooms.getOrInsertComputed(key, () => new Room({ name, pid: process.pid }, () => rooms.delete(key)));
  room.join(socket);
});

server.listen(/^\d+$/.test(address) ? { host: "127.0.0.1", port: Number(address) } : { path: address });
