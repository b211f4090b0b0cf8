// Usage: node roomclient.js URL
//
// Sends each line of its input to a room, and prints what it receives.
import { createInterface } from "node:readline";
import { WebSocket } from "ws";

const socket = new WebSocket(process.argv[2]);
socket.on("message", (message) => console.log(String(message)));
socket.on("close", (code) => console.log(`closed with ${code}`));
socket.on("open", () => createInterface({ input: process.stdin }).on("line", (line) => socket.send(line)));
