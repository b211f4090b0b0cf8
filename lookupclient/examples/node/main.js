// A member that hosts counters, and a client that increments one. See README.md.
import { once } from "node:events";
import { createServer } from "node:http";
import { Client } from "./client.js";
import { Member } from "./member.js";

/** @import { Activation } from "./incarnation.js" */

/**
 * Serves POST /?key=KEY&epoch=EPOCH until SIGINT or SIGTERM.
 * @param {Client} client
 * @param {string} name
 */
async function host(client, name) {
  /** @type {WeakMap<Activation, number>} */
  const counts = new WeakMap();
  const server = createServer(async (request, response) => {
    const query = new URLSearchParams(request.url?.replace(/^[^?]*/, ""));
    const activation = await member.activation("counter", query.get("key") ?? "", query.get("epoch") ?? "");
    if (!activation?.mayAct()) return response.writeHead(421).end("look up the owner again\n");
    const count = (counts.get(activation) ?? 0) + 1;
    counts.set(activation, count);
    response.end(`${count} on ${name}, epoch ${activation.epoch}\n`);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const { port } = /** @type {import("node:net").AddressInfo} */ (server.address());

  /** @param {Activation} activation */
  async function run(activation) {
    console.log(`started ${JSON.stringify(activation.key)}`);
    await once(activation.signal, "abort");
    console.log(`stopped ${JSON.stringify(activation.key)}: ${activation.signal.reason.message}`);
  }
  const member = new Member(client, { name, address: `127.0.0.1:${port}`, kinds: { counter: { run } } });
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
  if (!response.ok) throw new Error(`${address} no longer owns the counter; try again`);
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
  console.error(error instanceof Error ? error.message : error);
  process.exitCode = 1;
} finally {
  berth.close();
}
