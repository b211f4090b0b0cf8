// An auction room that closes some time after its last bid, even if every bidder has left. A bid is a
// number on the WebSocket /auctions/NAME. Run it behind an agent:
//
//   berth agent --name a1 --upstream 127.0.0.1:3000 --route 'auction=/auctions/{key}' \
//       --hooks /berth --alarms -- node auction.js 3000 DATA_DIRECTORY SECONDS

import { createServer } from "node:http";
import { json } from "node:stream/consumers";
import { WebSocketServer } from "ws";
import { Store } from "../node/store.js";

/** @typedef {{kind: string, key: string, epoch: string}} Hook */
/** @typedef {{price: number, closes: number | null, sold: boolean}} State */

const [port, directory, seconds = "30"] = process.argv.slice(2);
const alarmURL = process.env.BERTH_ALARM_URL ?? "";
if (!alarmURL || !directory || !(Number(seconds) > 0)) {
  console.error("usage: berth agent --hooks /berth --alarms ... -- node auction.js PORT DATA_DIRECTORY [SECONDS]");
  process.exit(2);
}
const store = new Store(directory);

class Auction {
  /** @type {Set<import("ws").WebSocket>} */
  bidders = new Set();
  /** @type {State | undefined} */
  #state;
  /** @type {Promise<unknown>} */
  #lock = Promise.resolve();
  #id;

  /** @param {Hook} id */
  constructor(id) {
    this.#id = id;
  }

  /**
   * Runs one piece of work at a time, so that the alarm hook cannot run in the middle of a bid.
   * @template T
   * @param {(state: State) => Promise<T>} work
   */
  #withState(work) {
    const result = this.#lock.then(async () => {
      this.#state ??= /** @type {State | undefined} */ (await store.claim(this.#id.key, this.#id.epoch));
      return work(this.#state ?? { price: 0, closes: null, sold: false });
    });
    this.#lock = result.catch(() => {});
    return result;
  }

  /** @param {State} state */
  async #save(state) {
    this.#state = undefined; // a write that fails may have been applied, so load it again
    await store.write(this.#id.key, this.#id.epoch, state);
    this.#state = state;
    for (const bidder of this.bidders) bidder.send(JSON.stringify(state));
  }

  /** Returns the state, after all earlier work. */
  read() {
    return this.#withState(async (state) => state);
  }

  /** @param {number} price */
  bid(price) {
    return this.#withState(async (state) => {
      if (state.sold || Date.now() >= (state.closes ?? Infinity)) throw new Error("the auction has closed");
      if (!Number.isSafeInteger(price) || price <= state.price) throw new Error(`a bid must be an integer above ${state.price}`);
      const closes = Date.now() + 1000 * Number(seconds);
      const response = await fetch(alarmURL, { method: "POST", body: JSON.stringify({ ...this.#id, at: closes }) });
      if (!response.ok) throw new Error(await response.text());
      await this.#save({ price, closes, sold: false }); // only after the alarm is set
    });
  }

  /** Closes the auction if its time has come. Returns the remaining deadline, or null. */
  alarm() {
    return this.#withState(async ({ price, closes }) => {
      if (closes === null || Date.now() < closes) return closes;
      await this.#save({ price, closes: null, sold: true });
      console.log(`sold ${JSON.stringify(this.#id.key)} for ${price}`);
      return null;
    });
  }
}

/** @type {Map<string, Auction>} by epoch, which is unique across keys */
const auctions = new Map();

/** @type {Record<string, (hook: Hook) => Promise<object | void>>} */
const hooks = {
  "/berth/activate": async (hook) => {
    const auction = new Auction(hook);
    await auction.read();
    auctions.set(hook.epoch, auction);
  },
  "/berth/alarm": async ({ epoch }) => ({ next: await auctions.get(epoch)?.alarm() }),
  "/berth/deactivate": async ({ epoch }) => {
    const auction = auctions.get(epoch);
    auctions.delete(epoch);
    await auction?.read();
  },
};

const server = createServer(async (request, response) => {
  const hook = hooks[request.url ?? ""];
  if (!hook) return void response.writeHead(404).end();
  try {
    response.end(JSON.stringify(await hook(/** @type {Hook} */ (await json(request)))));
  } catch (error) {
    response.writeHead(500).end(String(error));
  }
});

new WebSocketServer({ server, maxPayload: 100 }).on("connection", (socket, request) => {
  socket.on("error", () => socket.terminate());
  const auction = auctions.get(String(request.headers["berth-epoch"]));
  if (!auction) return socket.close(1013, "this process does not own the auction");
  /** @param {Error} error */
  const report = (error) => socket.send(JSON.stringify({ error: error.message }));
  auction.bidders.add(socket);
  auction.read().then((state) => socket.send(JSON.stringify(state)), report);
  socket.on("message", (data) => auction.bid(Number(String(data))).catch(report));
  socket.on("close", () => auction.bidders.delete(socket));
});

server.listen({ host: "127.0.0.1", port: Number(port) });
