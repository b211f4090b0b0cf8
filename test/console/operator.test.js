// An operator searches, moves about by keyboard, and then loses two of three servers. The tests
// share one cluster and one narrow tab, which shows a follower's console.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { Sandbox, place, post } from "./harness.js";

/** @import {Server} from "./harness.js" */

const box = new Sandbox();
/** @type {Server} */
let leader;
/** @type {Server} */
let follower;
/** @type {Server} */
let third;
/** @type {Awaited<ReturnType<Sandbox["open"]>>} */
let tab;

const rows = "[aria-label=Placements] tbody tr";

/** @param {...string} args */
const berth = (...args) => box.berth(...args, "--server", follower.grpc);

/**
 * Types text into the first field of a page, and submits it.
 * @param {string} hash
 * @param {string} text
 */
async function search(hash, text) {
  await tab.go(hash);
  await tab.page.locator("input").first().fill(text);
  await tab.page.keyboard.press("Enter");
}

/** @type {(server: Server) => Promise<string>} */
const leaderName = async (server) => (await (await fetch(`http://${server.http}/v1/cluster`)).json()).leader;

/** @returns {Promise<boolean>} */
const bannerCoversFocus = () =>
  tab.page.evaluate(`document.activeElement.getBoundingClientRect().top < document.querySelector("#banner").getBoundingClientRect().bottom`);

before(async () => {
  const servers = await box.servers(3);
  await box.fleet(servers[0], "-members", "3", "-kinds", "cart,file", "-placements", "320", "-alarms", "1");
  const name = await leaderName(servers[0]);
  [leader, follower, third] = servers.toSorted((a, b) => Number(b.name === name) - Number(a.name === name));
  await place(leader, "file", ["docs/2026/a.pdf", "cart/receipt", "report", "report ", "reports"]);
  tab = await box.open(`http://${follower.http}/console/`, { viewport: { width: 380, height: 700 } });
});
after(async () => {
  try {
    await tab?.check();
  } finally {
    await box.close();
  }
});

test("a search finds a key that has a slash", async () => {
  const { page, sees } = tab;
  await search("#/identity", "docs/2026");
  await sees(rows, "file/docs/2026/a.pdf");
  await sees("#freshness", "Searched at");
  assert.doesNotMatch(await page.locator("main").innerText(), /no owner/);

  await search("#/identity", "cart/rec"); // cart is also a kind
  await page.getByRole("link", { name: "Search the keys of all kinds" }).click();
  await sees(rows, "file/cart/receipt");
});

test("a search keeps the spaces of a key or a lock", async () => {
  const { page, sees } = tab;
  await search("#/identity", "file/report ");
  await sees(".note", /^1 placement in all/);
  assert.deepEqual(await page.locator(`${rows} a[href*=identity]`).allTextContents(), ["file/report "]);
  assert.equal(await page.locator(`${rows} .space`).count(), 1, "the space must be visible");

  for (const name of ["job%20a", "jobs"]) await post(leader, `locks/${name}:acquire`, { holder: "ann", ttl: "5m" });
  await search("#/locks", "job ");
  await sees("h2", /^1 of /);

  await tab.go("#/events");
  await page.getByLabel("Start of the key").fill("report ");
  await page.keyboard.press("Enter");
  await page.waitForURL(/prefix=report\+$/);
});

test("a search shows one owner after a move, and does not call its list live", async () => {
  const { page, sees } = tab;
  await search("#/identity", "cart/42");
  await sees(rows, "cart/42settled");
  const to = (await page.locator(rows).innerText()).includes("shop-1") ? "shop-2" : "shop-1";
  await berth("move", "cart/42", "--to", to);
  await sees("dd", `${to} live`);
  assert.match(await page.locator(rows).innerText(), new RegExp(to));
  assert.match(await page.locator("#freshness").innerText(), /^Searched at/);
});

test("the focus stays with its member if the order changes", async () => {
  const { page, sees, go } = tab;
  await go("#/members");
  await page.getByRole("link", { name: "shop-2" }).focus();
  await berth("member", "cordon", "shop-3");
  await sees("tbody tr:first-child", "shop-3");
  await page.keyboard.press("Enter");
  await page.waitForURL(/member\?name=/);
  assert.match(page.url(), /shop-2$/);
});

test("a follower shows that an alarm is overdue, and why", async () => {
  await tab.go("#/identity?id=cart/0");
  await tab.sees("dl", /Alarm.*overdue by \d.*in a row, the last: .*database/);
});

test("an identity says if its history may have been dropped", async () => {
  const { page, sees, go } = tab;
  await go("#/identity?id=cart/never");
  await sees("dl", "It has no owner");
  assert.doesNotMatch(await page.locator("main").innerText(), /retains/);

  // A server drops events only after 65,536 more, so the test adds the mark to its response.
  await page.route(/v1\/history/, async (route) => route.fulfill({ json: { ...(await (await route.fetch()).json()), afterIndex: "1234" } }));
  try {
    await go("#/identity?id=cart/forgotten");
    await sees(".card", new RegExp(`may have had an owner.*${follower.name} retains only the events after log index 1,234`));
  } finally {
    await page.unrouteAll({ behavior: "wait" });
  }
});

test("Back returns to the same place in a search", async () => {
  const { page, sees, go } = tab;
  await go("#/identity?q=cart");
  for (const shown of [50, 100]) {
    await sees(".note", `${shown} of 160`);
    await page.getByRole("button", { name: "Search further" }).click();
  }
  await sees(".note", "150 of 160");
  const link = page.locator(rows).nth(120).getByRole("link").first();
  await link.scrollIntoViewIfNeeded();
  const [name, scrollY] = [await link.innerText(), await page.evaluate("scrollY")];
  await link.click();
  await sees("h2", `${name} settled`);

  await page.goBack();
  await sees(".note", "150 of 160");
  await sees(":focus", name);
  assert.equal(await page.evaluate("scrollY"), scrollY);
});

test("one server is lost", async (t) => {
  const { sees, go } = tab;
  await box.berth("snapshot", "save", "backup.berth", "--server", third.grpc);
  await go("#/overview");
  await sees(".note", /Last backup \d/);
  process.kill(third.pid, "SIGKILL");
  await sees(".verdict", `Degraded ${third.name} is not reachable`);

  await t.test("the backup that it sent is unknown", () => sees(".note", "Last backup unknown"));
  await t.test("the verdict names the leader", async () => sees(".verdict", `The leader is ${await leaderName(follower)}.`));
});

test("the majority is lost", async (t) => {
  const { page, sees, go } = tab;
  await go("#/identity?q=cart/1");
  await sees(".note", "50 of 71");
  await sees("dl", "Owner");
  process.kill(leader.pid, "SIGKILL");
  await sees("#banner", /Stale: this is the state of .*NO_(QUORUM|LEADER)/); // a lookup has failed

  await t.test("the banner has no transport error", async () => {
    assert.match(await page.locator("#banner").innerText(), /NO_(QUORUM|LEADER): [^:]+\. Retrying\./);
  });

  await t.test("the banner does not cover the focus", async () => {
    await page.locator(`${rows} a`).last().focus();
    for (let i = 1; i <= 20; i++) {
      await page.keyboard.press("Shift+Tab");
      assert.ok(!(await bannerCoversFocus()), `covered after ${i} steps`);
    }
  });

  await t.test("the page's lookups are no failed requests of an application", async () => {
    const metrics = await (await fetch(`http://${follower.http}/metrics`)).text();
    assert.deepEqual(metrics.match(/^berth_requests_total\{method="Lookup",result="NO_.*/gm), null);
  });
});
