// The pages of a kind, a member and the alarms, on members of different weights. The tests build on
// each other: a member joins, and a rollout follows.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { Sandbox, numbered, place, post, until } from "./harness.js";

/** @import {Page} from "playwright-core" */

const box = new Sandbox();
/** @type {import("./harness.js").Server} */
let server;
/** @type {Awaited<ReturnType<Sandbox["open"]>>} */
let tab;

/** @param {...string} args */
const berth = (...args) => box.berth(...args, "--server", server.grpc);

/**
 * Returns the rows of berth count, each as its group, its multiple and its count.
 * @param {...string} args
 */
async function counted(...args) {
  const { stdout } = await berth("count", "--no-headers", ...args);
  const rows = stdout.trim().split("\n").map((line) => line.split(/ +/));
  return rows.map(([group, n, multiple]) => [group, multiple === "-" ? "no share" : multiple.replace("x", "×"), n.replace(",", "")]);
}

/**
 * Waits until the first three columns of a table are the rows of berth count.
 * @param {string} selector of the rows
 * @param {...string} args of berth count
 */
function agreesWithCount(selector, ...args) {
  return until(async () => {
    const rows = await Promise.all((await tab.page.locator(selector).all()).map((row) => row.locator("td").allTextContents()));
    const shown = rows.map(([group, multiple, n]) => [group, multiple.replace(/:.*/, ""), n.replace(",", "")]);
    assert.deepEqual(shown, await counted(...args));
    return shown;
  });
}

/**
 * Returns the multiples that each line of a group in the plot passes through.
 * @param {Page} page
 * @param {number} group
 */
async function plotted(page, group) {
  /** @type {string[]} */
  const [one, path] = await page.evaluate(`[".one", ".group${group} .line"].map((s) => document.querySelector(".history " + s).getAttribute("d"))`);
  /** @param {string} d */
  const heights = (d) => [...d.matchAll(/ ([\d.]+)/g)].map(([, y]) => 100 - Number(y));
  return path.split("M").slice(1).map((line) => heights(line).map((height) => height / heights(one)[0]));
}

const shares = "[aria-label=Shares] tbody tr";

before(async () => {
  [server] = await box.servers(1);
  await berth("kind", "set", "cart", "--strategy", "rendezvous"); // the default would even out the rollout
  await box.fleet(server, "-members", "3", "-kinds", "cart,room", "-placements", "4000", "-alarms", "7");
  tab = await box.open(`http://${server.http}/console/`);
});
after(async () => {
  try {
    await tab?.check();
  } finally {
    await box.close();
  }
});

test("a member of twice the weight is not overloaded", async () => {
  const { page, sees, go } = tab;
  await go("#/kinds?name=cart");
  await sees(".title", "cart2,000 placements · 3 live members");
  await sees(".verdict", /^Even/);
  const rows = await agreesWithCount(shares, "cart", "--by", "member");
  assert.ok(Number(rows[2][2]) > 1.5 * Number(rows[0][2]), `shop-3 should own the most: ${rows}`);
  for (const [i, [, multiple]] of rows.entries()) {
    const bar = page.locator(`${shares} svg`).nth(i);
    const [length, one] = [await bar.locator("rect").last().getAttribute("width"), await bar.locator("line").getAttribute("x1")];
    assert.ok(Math.abs(parseFloat(length ?? "") / parseFloat(one ?? "") - parseFloat(multiple)) < 0.01, `${multiple} has a bar of ${length}, and 1 is at ${one}`);
  }

  await go("#/members");
  for (const [name, multiple] of await counted("--by", "member")) await sees("tr", new RegExp(`^${name}.*live${multiple}[\\d,]+${name === "shop-3" ? 200 : 100}shop`));
});

test("alarms", async () => {
  const { page, sees, go } = tab;
  await go("#/overview");
  await page.locator(".tile", { hasText: "Alarms14" }).click();
  for (const kind of ["cart", "room"]) await sees("h2", `${kind} 7 alarms 1 overdue`);
  await sees("tr", /^cart\/0overdue by .*in a row, the last: .*the <b>database<\/b> is down/);
  await sees("tr", /^cart\/2in (2 h|1\d\d min)/);
  const identities = page.locator("[aria-label='Alarms of cart'] td:first-child");
  assert.deepEqual(await identities.allTextContents(), numbered(6, "cart/"));
  await page.getByRole("link", { name: "All alarms of cart" }).click();
  await page.getByRole("link", { name: "cart/6" }).click();
  await sees("h2", "cart/6 settled");
});

test("a kind with many alarms does not hide the later kinds", async () => {
  const { page, sees, go } = tab;
  await page.route(/v1\/alarms/, (route) => route.continue({ url: route.request().url().replace(/pageSize=\d+/, "pageSize=3") }));
  await go("#/alarms");
  for (const kind of ["cart", "room"]) await sees("h2", `${kind} more than 3 alarms 1 overdue`);
  await page.getByRole("link", { name: "All alarms of room" }).click();
  await page.getByRole("link", { name: "Next page" }).click();
  await sees("tbody", /^room\/3.*room\/5/);
  await page.unrouteAll({ behavior: "wait" });
});

test("a search counts its matches once", async () => {
  const { page, sees, go } = tab;
  let counts = 0;
  page.on("request", (r) => /placements:count.*prefix/.test(r.url()) && counts++);
  await go("#/identity?q=cart/1");
  await sees(".note", "50 of 1,111 placements in all");
  assert.equal((await berth("count", "cart", "--prefix", "1")).stdout.replace(/\D/g, ""), "1111");
  await page.getByRole("button", { name: "Search further" }).click();
  await sees(".note", "100 of 1,111 placements in all");
  assert.equal(counts, 1);
});

test("a rollout", async (t) => {
  const { page, sees, go } = tab;
  /** @type {string[]} */
  const scans = [];
  page.on("request", (r) => /v1\/placements(\?|$)|:count.*(prefix|phase|unsettled)/.test(r.url()) && scans.push(r.url()));
  await go("#/kind?name=cart");
  await sees(".legend", "here at the start 3");

  await t.test("an empty member makes the kind uneven", async () => {
    await box.fleet(server, "-members", "1", "-first", "6", "-kinds", "cart", "-version", "v2");
    await sees(".verdict", /^Uneven 4 members are more than 10% off.*shop-6 has 0\.00×/);
    await agreesWithCount(shares, "cart", "--by", "member");
  });

  await t.test("the plot follows the members", async () => {
    await post(server, "members/shop-1:drain", {});
    await until(async () => (await counted("cart", "--by", "member"))[0][2] === "0");
    await place(server, "cart", numbered(900, "new-"));
    await sees(shares, "shop-1no share: draining0");
    const now = await agreesWithCount(shares, "cart", "--by", "member");
    await sees(".legend", "here at the start 2joined since 1");
    const [old, joined] = [await plotted(page, 0), (await plotted(page, 1)).flat()];
    assert.equal(joined[0], 0, "the new member starts empty");
    assert.ok(Math.abs((joined.at(-1) ?? 0) - parseFloat(now[3][1])) < 0.011, `the line ends at ${joined.at(-1)}, want ${now[3][1]}`);
    assert.ok(old.length >= 3, `got ${old.length} old lines, want that of the drained member too`);
  });

  await t.test("groups by a label, with the keyboard", async () => {
    for (const label of ["zone", "version"]) {
      await page.getByRole("link", { name: label }).press("Enter");
      await sees("h2", `Placements by ${label}`);
      await agreesWithCount(shares, "cart", "--by", `label:${label}`);
      assert.equal(await page.locator(":focus").textContent(), label);
    }
    await sees(".legend", "v1 2v2 1");
    assert.equal((await plotted(page, 1))[0][0], 0, "the history outlasts the change of the grouping");
  });

  await t.test("the list of kinds and the overview name the fullest member", async () => {
    const rows = (await counted("cart", "--by", "member")).filter(([, multiple]) => multiple !== "no share");
    const total = rows.reduce((sum, [, , n]) => sum + Number(n), 0).toLocaleString("en");
    const [, multiple] = rows.toSorted((a, b) => parseFloat(b[1]) - parseFloat(a[1]))[0];
    await go("#/kinds");
    await sees("tr", new RegExp(`^cart${total}3unevenshop-[23]${multiple}`));

    await box.fleet(server, "-members", "2", "-first", "7", "-kinds", "cart", "-version", "v2");
    await go("#/overview");
    await sees(".notes", /Kind cart is uneven: shop-3 owns/);
    const commands = [...(await berth("status")).stdout.matchAll(/: (berth [^;\n]+)/g)].map((m) => m[1]);
    assert.equal(commands.length, 2);
    assert.deepEqual(await page.locator(".notes code").allTextContents(), commands);
  });
  assert.deepEqual(scans, []);
});

test("a member's page", async () => {
  const { page, sees, go } = tab;
  await go("#/members?name=shop-3");
  await page.getByRole("link", { name: "shop-3" }).click();
  await sees("dl", /StateliveLeaseat most .* leftAddress127\.0\.0\.1:10003Labelsversion=v1 zone=b Weight200Capacityno limitHealthhealthyCordonnoneDrainnone/);
  for (const kind of ["cart", "room"]) {
    const [[, multiple, n]] = await counted(kind, "--member", "shop-3", "--by", "member");
    await sees(shares, `${kind}${multiple}${Number(n).toLocaleString("en")}`);
  }
  await berth("member", "cordon", "shop-3");
  await sees("dl", "Cordoncordoned");
  await sees(shares, "cartno share: cordoned");
  await sees("[aria-label=Events] tbody", "member cordoned");
  await page.getByRole("link", { name: "List its placements" }).click();
  await sees(".note", /50 of [\d,]+ placements in all/);
  assert.deepEqual(new Set(await page.locator("tbody td:nth-child(3)").allTextContents()), new Set(["shop-3"]));

  await go("#/member?name=shop-1");
  await sees("dl", /Statedraining.*Draindrained: nothing left/);
  await go("#/member?name=<b>gone");
  await sees(".card", "<b>goneNo member has this name now");
});

test("a kind that is rebalanced by requests is judged by them", async () => {
  const { page, sees, go } = tab;
  await berth("kind", "set", "room", "--rebalance", "--rebalance-by", "requests");
  await go("#/kind?name=room");
  await sees("h2", "Requests by member");

  // The leader measures for a minute, so the test adds the results to its response. With a busy key,
  // the rebalancer has nothing to move, and reports the kind as even.
  await page.route(/v1\/rebalancer/, async (route) => {
    const json = await (await route.fetch()).json();
    const members = [{ name: "shop-2", weight: 100, requestRate: 90, requestShare: 90 }, { name: "shop-3", weight: 100, requestRate: 10, requestShare: 10 }];
    json.kinds = [{ name: "room", state: "EVEN", members, busyKeys: [{ key: "<b>", member: "shop-2", requestRate: 80 }, { member: "shop-3", requestRate: 9 }] }];
    await route.fulfill({ json });
  });
  await go("#/kind?name=room&by=zone");
  await sees(".verdict", /^Uneven.*shop-2 has 1\.80× its share of the requests/);
  await sees("[aria-label=Requests] tr", "shop-21.80×90/s50/s");
  await sees("[aria-label='Busy keys'] tbody", "room/<b>shop-280/sa secret keyshop-39/s");
  await page.unrouteAll({ behavior: "wait" });
});

test("many members, in a narrow window", async () => {
  const { page, sees, go } = tab;
  await box.fleet(server, "-members", "70", "-first", "100", "-kinds", "game", "-placements", "700");
  await page.setViewportSize({ width: 390, height: 800 });
  await go("#/kind?name=game");
  await sees(".note", "A band spans a group");
  assert.equal(await page.locator(".skyline rect").count(), 70);
  await page.getByRole("link", { name: "List all" }).click();
  await page.locator(shares).nth(69).waitFor();
  await agreesWithCount(shares, "game", "--by", "member");
  for (const [hash, text] of [["#/kind?name=cart", "Placements by member"], ["#/member?name=shop-2", "Placements by kind"], ["#/alarms", "overdue"]]) {
    await go(hash);
    await sees("h2", text);
    assert.equal(await page.evaluate("document.documentElement.scrollWidth"), 390, `${hash} is too wide`);
  }
});

test("a long history keeps its start, its end and its gaps", async () => {
  const summary = await tab.page.evaluate(`import("./rollout.js").then(({ ShareHistory }) => {
    const history = new ShareHistory();
    for (let i = 0; i < 5000; i++) history.record([{ member: { incarnation: "1" }, multiple: 1 }], 2000 * i + (i > 100 ? 60000 : 0));
    const { samples } = history;
    return [samples.length > 100 && samples.length <= 240, samples[0].time, samples.at(-1).time, samples.filter((s) => s.afterGap).length];
  })`);
  assert.deepEqual(summary, [true, 0, 2000 * 4999 + 60000, 2]);
});
