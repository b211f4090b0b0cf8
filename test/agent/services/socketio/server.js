// A chat that keeps each room's history in memory, and stores it before it acknowledges a message.
import http from "node:http";
import { Server } from "socket.io";
import { load, save } from "../store.js";

const server = http.createServer((_, res) => res.end());
const io = new Server(server);
/** @type {Map<string, Set<string>>} */
const histories = new Map();

io.of("/").adapter.on("delete-room", (room) => histories.delete(room));
io.on("connection", (socket) => {
  const room = String(socket.handshake.query.room);
  const history = histories.getOrInsertComputed(room, () => new Set(JSON.parse(String(load(room) ?? "[]"))));
  socket.join(room);
  socket.emit("history", [...history]);
  socket.on("say", (text, acknowledge) => {
    save(room, JSON.stringify([...new Set(history).add(text)]));
    history.add(text);
    io.to(room).emit("history", [...history]);
    acknowledge();
  });
});
server.listen(Number(process.argv[2]), "127.0.0.1");
