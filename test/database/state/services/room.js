// Usage: DATABASE_URL=postgres://... node room.js PORT
import pg from "pg";
import { WebSocketServer } from "ws";
import { State, StateError } from "berth-state";

const pool = new pg.Pool({ connectionString: process.env.DATABASE_URL });
const rooms = await State.open(pool, "room", { lines: /** @type {string[]} */ ([]) });
const server = new WebSocketServer({ host: "127.0.0.1", port: Number(process.argv[2]) });
const roomOf = new WeakMap();

server.on("connection", (socket, { headers }) => {
  roomOf.set(socket, headers["berth-identity"]);
  const everyone = () => [...server.clients].filter((s) => roomOf.get(s) === roomOf.get(socket));
  const fail = (/** @type {unknown} */ error) => {
    for (const s of error instanceof StateError ? everyone() : [socket]) s.close(1011);
  };
  socket.on("error", fail);
  rooms.get(headers).then((room) => socket.send(JSON.stringify(room))).catch(fail);
  socket.on("message", (line) => {
    rooms.update(headers, (room) => { room.lines = [...room.lines.slice(-99), String(line)]; })
      .then((room) => everyone().forEach((s) => s.send(JSON.stringify(room))))
      .catch(fail);
  });
});
