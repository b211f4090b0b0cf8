// Usage: node server.js PORT
//
// Each request blocks the event loop for 1 ms, and gets its connection's port as the response.
import { createServer } from "node:http";

const neverNotified = new Int32Array(new SharedArrayBuffer(4));

createServer((request, response) => {
  Atomics.wait(neverNotified, 0, 0, 1);
  response.end(String(request.socket.remotePort));
}).listen(Number(process.argv[2]), "127.0.0.1");
