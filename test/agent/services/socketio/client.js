import { io } from "socket.io-client";

export const saves = "each write";

/**
 * One client speaks, and another one, which only polls, must hear it.
 * @type {import("../users.js").Visit}
 */
export async function visit(url, user, entry, signal) {
  const options = { query: { room: user.key }, forceNew: true, reconnectionDelay: 100 };
  const listener = io(url, { ...options, transports: ["polling"] });
  const speaker = io(url, { ...options, retries: 20, ackTimeout: 2000 });
  signal.addEventListener("abort", () => [listener, speaker].forEach((socket) => socket.close()));
  await new Promise((resolve) => listener.once("history", resolve));
  const heard = new Promise((resolve) => listener.on("history", (history) => history.includes(entry) && resolve(history)));
  await speaker.emitWithAck("say", entry);
  return heard;
}
