// A member that hosts counters, and a client that increments one. See README.md.
import { once } from "node:events";
import { createServer } from "node:http";
import { NotHandledError } from "./activation.js";
import { Client } from "./client.js";
import { Member } from "./member.js";
import { Store } from "./store.js";

/** @import { Activation } from "./activation.js" */

/**
 * Serves POST /?key=KEY&epoch=EPOCH until SIGINT or SIGTERM.
 * @param {Client} client
 * @param {string} name
 */
async function host(client, name) {
  const store = new Store(process.env.COUNTER_DATA || "counter-data");
  /** @param {Activation} activation */
  const nameOf = ({ key }) => `${client.cluster}/${key}`; // epochs of different clusters are not comparable

  /**
   * Claims the counter as it loads it. No earlier owner can write afterwards.
   * @param {Activation} activation
   */
  async function prepare(activation) {
    activation.value = (await store.claim(nameOf(activation), activation.epoch)) ?? 0;
  }

  /**
   * Saves the new count before it responds.
   * @param {Activation} activation
   */
  async function add(activation) {
    try {
      await store.write(nameOf(activation), activation.epoch, activation.value + 1);
    } catch (error) {
      activation.stop(error); // the write may have succeeded, so the next request must load again
      throw error;
    }
    return `${++activation.value} on ${name}, epoch ${activation.epoch}\n`;
  }

  const server = createServer(async (request, response) => {
    const query = new URLSearchParams(request.url?.replace(/^[^?]*/, ""));
    try {
      response.end(await member.do("counter", query.get("key") ?? "", query.get("epoch") ?? "", add));
    } catch (error) {
      const status = error instanceof NotHandledError ? { gone: 421, busy: 429 }[error.reason] : 500;
      response.writeHead(status).end(`${error}\n`);
    }
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const { port } = /** @type {import("node:net").AddressInfo} */ (server.address());

  /** @param {Activation} activation */
  async function run(activation) {
    console.log(`started ${JSON.stringify(activation.key)}`);
    await once(activation.signal, "abort");
    console.log(`stopped ${JSON.stringify(activation.key)}: ${activation.signal.reason.message}`);
  }
  const member = new Member(client, { name, address: `127.0.0.1:${port}`, kinds: { counter: { prepare, run, serial: true } } });
  member.on("joined", (incarnation) => console.log(`joined as incarnation ${incarnation}`));
  member.on("refused", (error) => console.error(error.message));
  for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => member.leave().catch(() => {}));
  try {
    await member.done;
  } finally {
    server.close();
  }
}

/**
 * @param {Client} client
 * @param {string} key
 */
async function increment(client, key) {
  const { address, epoch } = await client.place("counter", key);
  const response = await fetch(`http://${address}/?${new URLSearchParams({ key, epoch })}`, { method: "POST" });
  if (!response.ok) throw new Error(`${address}: ${(await response.text()).trim()}`);
  process.stdout.write(await response.text());
}

const [command, argument, ...rest] = process.argv.slice(2);
if (!["host", "increment"].includes(command) || !argument || rest.length > 0) {
  console.error("usage: node main.js host NAME | node main.js increment KEY");
  process.exit(2);
}
const berth = new Client((process.env.BERTH_SERVER || "127.0.0.1:7420").split(",").map((server) => server.trim()));
try {
  await (command === "host" ? host : increment)(berth, argument);
} catch (error) {
  console.error(Error.isError(error) ? error.message : error);
  process.exitCode = 1;
} finally {
  berth.close();
}
