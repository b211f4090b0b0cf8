// Usage: node pages.js URL ROOM
//
// Opens three Chromium pages on one Yjs document. Each line of the input is a timeout in
// milliseconds. For each, every page adds an entry, and the output is "converged" if all pages have
// all entries in time, or else "diverged". The variable CHROMIUM names the browser.

import { execFileSync } from "node:child_process";
import { createInterface } from "node:readline";
import { build } from "esbuild";
import { chromium, errors } from "playwright-core";

const [url, room] = process.argv.slice(2);
const entryPoints = [`${import.meta.dirname}/client.js`];
const bundle = await build({ entryPoints, bundle: true, write: false, globalName: "client" });
const executablePath = process.env.CHROMIUM ?? execFileSync("sh", ["-c", "command -v chromium"], { encoding: "utf8" }).trim();
const args = ["--disable-gpu", "--disable-quic", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"];
const browser = await chromium.launch({ executablePath, args });

const pages = [];
while (pages.length < 3) {
  const page = await browser.newPage();
  await page.addScriptTag({ content: bundle.outputFiles[0].text });
  await page.evaluate(`Promise.race([
    client.connect(${JSON.stringify(url)}, ${JSON.stringify(room)}),
    new Promise((_, reject) => setTimeout(reject, 60_000, "cannot connect")),
  ])`);
  pages.push(page);
}

let count = 0;
for await (const line of createInterface({ input: process.stdin })) {
  for (const page of pages) await page.evaluate(`client.entries.set("${count++}", true)`);
  const options = { timeout: Number(line), polling: 50 };
  try {
    await Promise.all(pages.map((page) => page.waitForFunction(`client.entries.size === ${count}`, null, options)));
    console.log("converged");
  } catch (error) {
    if (!(error instanceof errors.TimeoutError)) throw error;
    console.log("diverged");
  }
}
await browser.close();
