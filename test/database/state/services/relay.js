// Usage: DATABASE_URL=postgres://... node relay.js PORT
//
// Builds a value from its description, and sends it. As a receiver, it stores the description of what has arrived.
// arguments_linux_test.go has the notation. relay_flask.py and relay/main.go are the same service.
import { createServer } from "node:http";
import { json } from "node:stream/consumers";
import pg from "pg";
import { State } from "berth-state";

/** @type {(words: string[]) => any} removes the words of one value */
function build(words) {
  const word = String(words.shift());
  const rest = word.slice(1);
  switch (word[0]) {
    case "b": return rest === "1";
    case "i": return Number.isSafeInteger(Number(rest)) ? Number(rest) : BigInt(rest);
    case "f": return new Float64Array(BigInt64Array.of(BigInt(rest)).buffer)[0];
    case "s": return Buffer.from(rest, "hex").swap16().toString("utf16le");
    case "[": return Array.from({ length: Number(rest) }, () => build(words));
    case "{": return Object.fromEntries(Array.from({ length: Number(rest) }, () => [build(words), build(words)]));
    default: return null;
  }
}

/** @type {(value: any) => string} */
function describe(value) {
  if (value === null || value === undefined) return "n";
  if (typeof value === "boolean") return `b${Number(value)}`;
  if (typeof value === "bigint" || Number.isInteger(value)) return `i${BigInt(value)}`;
  if (typeof value === "number") return `f${new BigInt64Array(Float64Array.of(value).buffer)[0]}`;
  if (typeof value === "string") return `s${Buffer.from(value, "utf16le").swap16().toString("hex")}`;
  if (Array.isArray(value)) return [`[${value.length}`, ...value.map(describe)].join(" ");
  const fields = Object.entries(value).map(([name, field]) => `${describe(name)} ${describe(field)}`);
  return [`{${fields.length}`, ...fields.sort()].join(" ");
}

const pool = new pg.Pool({ connectionString: process.env.DATABASE_URL });
const relays = await State.open(pool, "node", { to: "", got: "" }, {
  jobs: { forward: (job) => (relay, key) => { key.send(relay.to, `${job.key}-receiver`, "take", job.args); } },
  messages: { take(relay, _, { args }) { relay.got = describe(args); } },
});

createServer(async (req, res) => {
  try {
    const order = /** @type {{ to: string, value: string, viaJob: boolean }} */ (await json(req));
    await relays.update(req.headers, (relay, key) => {
      relay.to = order.to;
      const args = build(order.value.split(" "));
      if (order.viaJob) key.schedule("forward", { args });
      else key.send(relay.to, `${req.url?.split("/").at(-1)}-receiver`, "take", args);
    });
    res.end();
  } catch (error) {
    res.end(String(error));
  }
}).listen(Number(process.argv[2]), "127.0.0.1");
