// Finds the leader and opens a member's stream to it.
import { on } from "node:events";
import { BerthError, method } from "./protocol.js";

/** @import { Client } from "./client.js" */
/** @import { Clock } from "./lease.js" */
/** @import { Message } from "./protocol.js" */

const responseTimeout = 3000;

/**
 * @typedef {object} Stream
 * @property {Message} response The response to the first message.
 * @property {number} sentAt The clock's reading before the first message was sent.
 * @property {(message: Message) => void} send
 * @property {() => Promise<Message | undefined>} receive Returns undefined once the stream has ended.
 * @property {() => void} close
 */

/**
 * @typedef {object} Attempt
 * @property {Client} client
 * @property {() => Message | undefined} first Returns the Join or Resume, or undefined if it must no
 *   longer be sent.
 * @property {Clock} now
 * @property {number} connectTimeout In milliseconds.
 */

/**
 * Opens a stream through one server: to that server, to the leader that it names, or relayed by it.
 * Returns undefined if none of these responds with Welcome or Gone, and throws a BerthError if a
 * server gives a reason.
 * @param {Attempt} attempt
 * @param {string} server
 */
export async function reachLeader(attempt, server) {
  let stream = await open(attempt, server);
  const leader = stream?.response.redirect;
  if (leader?.address) {
    stream = (await open(attempt, leader.address)) ?? (await open(attempt, server, leader.server));
  }
  return stream?.response.redirect ? undefined : stream;
}

/**
 * Exchanges the first message on a new connection. It closes a stream that is redirected.
 * @param {Attempt} attempt
 * @param {string} address
 * @param {string} [relayTo] The leader's name, if the server is to relay the stream.
 * @returns {Promise<Stream | undefined>}
 */
async function open({ client, first, now, connectTimeout }, address, relayTo) {
  const connection = client.connect(address);
  const failure = await new Promise((resolve) => connection.waitForReady(Date.now() + connectTimeout, resolve));
  const request = failure ? undefined : first();
  if (!request) {
    connection.close();
    return undefined;
  }
  const metadata = client.metadata();
  if (relayTo) metadata.set("berth-relay-to", relayTo);
  const { path, requestSerialize, responseDeserialize } = method("Members.Session");
  const call = connection.makeBidiStreamRequest(path, requestSerialize, responseDeserialize, metadata);
  call.on("error", () => {}); // an error can follow the last receive
  const messages = on(call, "data", { close: ["end"] });
  const close = () => {
    call.cancel();
    connection.close();
  };
  const send = (/** @type {Message} */ message) => void call.write(message);
  const receive = async () => {
    try {
      return (await messages.next()).value?.[0];
    } catch (cause) {
      const error = new BerthError(/** @type {import("@grpc/grpc-js").ServiceError} */ (cause));
      if (error.reason) throw error;
    }
  };
  const timer = setTimeout(close, responseTimeout);
  const sentAt = now();
  let response;
  try {
    send(request);
    response = await receive();
  } finally {
    clearTimeout(timer);
    if (!response || response.redirect) close();
  }
  return response && { response, sentAt, send, receive, close };
}
