// Measures how long each page takes to appear on a large cluster of three servers. After make build
// jstools, run: node test/console/scale.js [MEMBERS [PLACEMENTS]]

import { loadavg } from "node:os";
import { Sandbox } from "./harness.js";

const [members = "1000", placements = "1000000"] = process.argv.slice(2);
const rounds = 3;

/** The address of each page, and an element that it has once its data is drawn. */
const pages = [
  ["#/overview", ".tile"],
  ["#/kinds", "[aria-label=Kinds] .share"],
  ["#/kind?name=cart", ".history"],
  ["#/kind?name=cart&by=zone", ".history"],
  ["#/members", "[aria-label=Members] .share"],
  ["#/member?name=shop-1", "[aria-label=Shares] .share"],
  ["#/alarms", "tbody tr"],
  ["#/identity?q=cart/1", ".note:has-text('in all')"],
  ["#/events", "h2:has-text('Newest') >> xpath=ancestor::section//tbody/tr"],
];

const box = new Sandbox();
try {
  const [server] = await box.servers(3);
  await box.fleet(server, "-members", members, "-placements", placements, "-kinds", "cart,room,device,file", "-alarms", "10");
  const { stdout } = await box.berth("count", "--server", server.grpc);
  console.log(`${members} members, ${stdout.trim()} placements. Milliseconds from loading the address to the painted data:`);
  const { page, check } = await box.open(`http://${server.http}/console/`);
  for (const [hash, selector] of pages) {
    const times = [];
    for (let i = 0; i < rounds; i++) {
      await page.goto(`http://${server.http}/console/icon.svg`); // so that the whole console loads again
      await page.goto(`http://${server.http}/console/${hash}`, { waitUntil: "commit" });
      await page.locator(selector).first().waitFor();
      times.push(await page.evaluate("new Promise((resolve) => requestAnimationFrame(() => setTimeout(() => resolve(Math.round(performance.now())))))"));
    }
    console.log(hash.padEnd(28), times.join(" "), ` (load average ${loadavg()[0].toFixed(1)})`);
  }
  await check();
} finally {
  await box.close();
}
