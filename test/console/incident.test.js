// An incident in a fleet of twenty members. The tests share one cluster, and build on each other:
// a member dies, another one is drained, and then the servers fail one by one.

import assert from "node:assert/strict";
import { once } from "node:events";
import { after, before, test } from "node:test";
import { Sandbox, place, post, until } from "./harness.js";

/** @import {Server} from "./harness.js" */
/** @typedef {Awaited<ReturnType<Sandbox["open"]>>} Tab */

const box = new Sandbox();
/** @type {Server[]} */
let servers;
/** @type {import("node:child_process").ChildProcess} the process of shop-20 */
let doomed;
/** @type {Tab} */
let tab;

const rows = "[aria-label=Placements] tbody tr";

/** @param {...string} args */
const berth = (...args) => box.berth(...args, "--server", servers[0].grpc);

/** @param {string} hash */
const open = (hash) => box.open(`http://${servers[0].http}/console/${hash}`);

/** @param {Tab} t */
const further = (t) => t.page.getByRole("button", { name: "Search further" });

/**
 * Fails unless an element has the focus, and its ring is in the window. The ring of the page's
 * hidden heading surrounds the page.
 * @param {Tab} t
 */
async function assertVisibleFocus({ page }) {
  const ring = await page.evaluate(`{
    const e = document.activeElement.matches("h1") ? document.querySelector("main") : document.activeElement;
    const { top, bottom, width } = e.getBoundingClientRect();
    ({ drawn: getComputedStyle(e).outlineStyle !== "none", inWindow: width > 1 && bottom > 0 && top < innerHeight });
  }`);
  assert.deepEqual(ring, { drawn: true, inWindow: true });
}

/** Starts berth console, which tries the servers in their order, and returns its address. */
async function startConsole() {
  const child = box.start("console", "--server", servers[0].grpc, "--http-server", servers.map((s) => s.http).join(","));
  return String((await once(child.stdout, "data"))[0]).trim();
}

before(async () => {
  servers = await box.servers(3, "12s");
  const kinds = ["-kinds", "cart,file"];
  await box.fleet(servers[0], ...kinds, "-members", "1", "-first", "19", "-version", "v10");
  doomed = await box.fleet(servers[0], ...kinds, "-members", "1", "-first", "20");
  await box.fleet(servers[0], ...kinds, "-members", "18", "-placements", "4000");
  await place(servers[0], "file", ["a10", "a11"]);
  tab = await open("");
});
after(async () => {
  try {
    await tab?.check();
  } finally {
    await box.close();
  }
});

test("a server's address opens the console in a browser", async (t) => {
  const direct = `http://${servers[0].http}`;
  const behindProxy = await box.reverseProxy(servers[0], "/ops/berth");
  const local = (await startConsole()).replace("/console/", "");
  for (const [name, base] of Object.entries({ directly: direct, "behind a proxy with a prefix": behindProxy, "through berth console": local })) {
    await t.test(name, async () => {
      const { page, sees, go, check } = await box.open(`${base}/`);
      await sees(".tile", "Live members20");
      assert.equal(page.url(), `${base}/console/`);
      await go(base); // without the final slash
      await page.waitForURL(`${base}/console/`);
      await check();
    });
  }
  await t.test("a program still gets the list of routes", async () => {
    for (const base of [direct, behindProxy]) {
      const response = await fetch(`${base}/`, { redirect: "error" });
      assert.match(await response.text(), /^berth server s\d\n\nGET {2}\/v1\/placements/);
    }
  });
});

test("the link of a label's group leads to only that group", async () => {
  const { page, sees, go } = tab;
  for (const [version, title] of [["v1", "19 of 20 members"], ["v10", "1 of 20 members"]]) {
    await go("#/kind?name=cart&by=version");
    await page.getByRole("link", { name: version, exact: true }).click();
    await sees("h2", new RegExp(`^${title}`));
  }
  await go("#/members?name=version=v");
  await sees(".empty", "A label must match exactly");
});

test("a search shows its matches before an identity that has no owner", async () => {
  const { page, sees, go } = tab;
  await go("#/identity?q=file/a1");
  await sees(rows, "file/a10");
  await sees("main", /no owner/);
  assert.equal(await page.locator("h2").first().innerText(), "Placements that match file/a1");
  await page.getByRole("link", { name: "file/a1", exact: true }).click();
  await sees("h2", "file/a1 absent");

  await go("#/identity?q=file/a2"); // without matches, the identity is the result
  await sees("h2", "file/a2 absent");
});

test("a search with more matches than it can show says how to narrow it", async () => {
  const { page, sees, go } = tab;
  await go("#/identity?q=cart");
  await sees(".note", /at most 1,000 matches\. To narrow the search/);
  await go("#/identity?q=cart/2");
  await sees(".note", "50 of 111");
  assert.doesNotMatch(await page.locator("main").innerText(), /narrow/);
});

test("a search continues after its list has expired", async () => {
  const { page, sees, go } = tab;
  await go("#/identity?q=cart/3");
  await sees(".note", "50 of 111");
  // A list expires after a minute. The server responds in the same way to the token of an unknown one.
  await page.route(/pageToken=/, (route) => route.continue({ url: route.request().url().replace(/pageToken=(.)/, (_, c) => `pageToken=${c === "x" ? "y" : "x"}`) }), { times: 1 });
  const expired = page.waitForResponse(async (r) => !r.ok() && /has expired/.test(await r.text()));
  await further(tab).click();
  await expired;
  await sees(".note", "100 of 111");
  await further(tab).click();
  await sees(".note", /^111 placements in all/);
  assert.equal(new Set(await page.locator(`${rows} td:first-child`).allTextContents()).size, 111);
});

test("a search that fails says so in plain words, and can be continued", async () => {
  const { page, sees, go } = tab;
  await go("#/identity?q=cart/4");
  await sees(".note", "50 of 111");
  const raw = 'connection error: desc = "transport: Error while dialing"';
  for (const json of [
    { code: 13, message: `stream terminated: ${raw}` },
    { code: 14, message: `leader s1 did not respond: ${raw}`, details: [{ reason: "OUTCOME_UNKNOWN" }] },
  ]) {
    await page.route(/pageToken=/, (route) => route.fulfill({ status: 500, json }), { times: 1 });
    await further(tab).click();
    await sees(".problem", json.details ? /^The search failed\. Leader s1 did not respond\.$/ : /did not complete the request\.$/);
  }
  await further(tab).click();
  await sees(".note", "100 of 111");
  assert.equal(await page.locator(".problem").count(), 0);
});

test("the focus stays visible", async (t) => {
  const keyboard = await open("#/identity?q=cart/5");
  const { page, sees, go, check } = keyboard;

  await t.test("on each page of a search", async () => {
    await further(keyboard).focus();
    for (const summary of ["100 of 111", /^111 placements in all/]) {
      await page.keyboard.press("Enter");
      await sees(".note", summary);
      await until(async () => (await assertVisibleFocus(keyboard), true));
    }
  });

  await t.test("after a link has opened a page", async () => {
    await page.getByRole("link", { name: "Locks", exact: true }).press("Enter");
    await sees(".empty", "No lock");
    await assertVisibleFocus(keyboard);
  });

  await t.test("if newer events push its row out", async () => {
    await go("#/member?name=shop-1");
    const oldest = page.locator("[aria-label=Events] tr", { hasText: "member joined" });
    await oldest.getByRole("link").focus();
    for (let i = 0; i < 10; i++) for (const verb of ["cordon", "uncordon"]) await berth("member", verb, "shop-1");
    await oldest.waitFor({ state: "detached" });
    await assertVisibleFocus(keyboard);
  });
  await check();
});

test("the rows of events are readable at each width", async () => {
  const { page, sees, check } = await open("#/events?member=shop-1");
  await sees("tbody", "member uncordoned");
  for (const width of [360, 420, 540, 730, 1280]) {
    await page.setViewportSize({ width, height: 800 });
    const overflowing = await page.evaluate(`[...document.querySelectorAll("td")].filter((td) => td.scrollWidth > td.clientWidth).map((td) => td.textContent)`);
    assert.deepEqual(overflowing, [], `at ${width} px`);
  }
  await page.setViewportSize({ width: 360, height: 800 });
  assert.equal(await page.locator("td[data-heading=Subject]:visible").count(), 0, "an empty cell has a heading");
  await check();
});

test("a member expires", async (t) => {
  const [list, own] = [await open("#/members"), await open("#/member?name=shop-20")];
  await list.page.getByRole("link", { name: "shop-20" }).focus();
  await own.page.getByRole("link", { name: "List its placements" }).focus();
  const lost = (await berth("count", "--member", "shop-20")).stdout.trim();
  doomed.kill("SIGKILL");
  await list.sees("h2", /^19 members/);
  await own.sees(".empty", "No member has this name now");

  await t.test("the focus stays visible", async () => {
    for (const each of [list, own]) await assertVisibleFocus(each);
  });
  await t.test("its page says so", () => own.sees(".empty", new RegExp(`It expired at [\\d:. -]+, and lost ${lost} identities`)));
  await t.test("the overview names it", async () => {
    await tab.go("#/overview");
    await tab.sees("[aria-label='Expired members'] tr", new RegExp(`^shop-20.* ago${lost}gone$`));
    await box.fleet(servers[0], "-kinds", "room", "-members", "1", "-first", "20");
    await tab.sees("[aria-label='Expired members'] tr", new RegExp(`^shop-20.* ago${lost}live$`));
  });
  for (const each of [list, own]) await each.check();
});

test("a kind's page names a member that is draining", async () => {
  const { sees, go } = tab;
  await post(servers[0], "members/shop-7:drain", { rate: 1 });
  await go("#/kind?name=cart");
  await sees(".verdict", /^Draining shop-7 still owns [1-9]\d*\./);
  await sees("[aria-label=Shares] tr", /^shop-7no share: draining[1-9]/);
  await go("#/kinds");
  await sees("tr", /^cart.*[1-9]\d* on members without a share/);
});

test("a search through berth console outlasts its server", async () => {
  const local = await box.open(`${await startConsole()}#/identity?q=cart/6`);
  await local.sees(".note", /50 of \d+/);
  const [, name] = (await local.page.locator("#freshness").innerText()).split(" · ");
  const [dead, ...others] = servers.toSorted((a, b) => Number(b.name === name) - Number(a.name === name));
  process.kill(dead.pid, "SIGKILL");
  servers = others;
  await until(() => berth("count"));
  await further(local).click();
  await local.page.locator(rows).nth(50).or(local.page.locator(".problem")).waitFor();
  assert.deepEqual(await local.page.locator(".problem").allTextContents(), []);
  await local.check();
});

test("without a majority, the overview starts with its verdict, and links to no server that is down", async () => {
  process.kill(servers[1].pid, "SIGKILL");
  const { page, sees, go, check } = await open("");
  await sees(".verdict", /^No (quorum|leader)/);
  await until(async () => (await page.locator(".live .badge", { hasText: "unreachable" }).count()) === 2);
  const links = page.locator("a[href^=http]");
  assert.deepEqual({ banner: await page.locator("#banner").textContent(), links: await links.allTextContents() }, { banner: "", links: [] });

  await go("#/locks");
  await sees("#banner", "Cannot load this page");
  assert.deepEqual(await links.allTextContents(), []);
  await check();
});
