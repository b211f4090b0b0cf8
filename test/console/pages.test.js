// Each page, against a cluster of three servers and three members.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { Sandbox, numbered, place, post, until } from "./harness.js";

const markup = `<img src=x onerror="alert(1)"><b>&amp;</b>`;

const box = new Sandbox();
/** @type {import("./harness.js").Server} */
let server;
/** @type {Awaited<ReturnType<typeof place>>} */
let carts;

/** @type {Sandbox["open"]} */
const open = (hash, options) => box.open(`http://${server.http}/console${hash}`, options);

before(async () => {
  [server] = await box.dev();
  await box.berth("kind", "set", "cart", "--strategy", "rendezvous", "--server", server.grpc); // it ranks the candidates
  carts = await place(server, "cart", numbered(120));
  await place(server, "room", numbered(30));
});
after(() => box.close());

test("overview", async () => {
  const { page, sees, check } = await open("");
  await sees(".verdict", /Healthy s\d leads 3 servers/);
  await sees(".tile", /Settled placements150/);
  await sees(".tile", /Live members3/);
  assert.equal(await page.locator("[aria-label=Servers] tbody tr").count(), 3);
  await sees("[aria-label='Busiest callers']", /127\.0\.0\.1Status/);
  let round = 0;
  await until(async () => {
    await place(server, "file", [`f${round++}`]);
    const legends = (await page.locator(".legend").allTextContents()).join("\n");
    return /commands [1-9].*\n.*place [1-9].*\nlookup 0place 0other 0\n.*place [\d.]+ m?s\nmedian [\d.]+ m?s/.test(legends);
  });
  await check();
});

test("a narrow window does not split a port", async () => {
  const { page, sees, go, check } = await open("/", { viewport: { width: 390, height: 800 } });
  // Returns the ports on the page, each with the number of lines that it occupies.
  const findPorts = `{
    const ports = [], texts = document.createTreeWalker(document.querySelector("main"), NodeFilter.SHOW_TEXT);
    while (texts.nextNode()) {
      const match = /:\\d{4,5}$/.exec(texts.currentNode.data), range = new Range();
      if (!match) continue;
      range.selectNodeContents(texts.currentNode);
      range.setStart(texts.currentNode, match.index);
      ports.push({ port: match[0], lines: new Set([...range.getClientRects()].map((r) => r.top)).size });
    }
    ports;
  }`;
  for (const hash of ["#/overview", "#/members", "#/identity?id=cart/1"]) {
    await go(hash);
    await sees("main", /127\.0\.0\.1:\d+/);
    /** @type {{port: string, lines: number}[]} */
    const ports = await page.evaluate(findPorts);
    assert.ok(ports.length > 0, hash);
    assert.deepEqual(ports.filter((p) => p.lines !== 1), [], hash);
  }
  await check();
});

test("identity", async () => {
  const { page, sees, go, check } = await open("/#/identity");
  await sees(".note", /^50 of \d+ placements in all/);
  await page.getByRole("button", { name: "Search further" }).click();
  await sees(".note", /^100 of \d+ placements in all/);

  /** @param {string} text */
  const search = async (text) => {
    await page.getByLabel("Identity, kind").fill(text);
    await page.keyboard.press("Enter");
  };
  await search("  cart/11 ");
  await page.locator(".note", { hasText: "Did you mean cart/11?" }).getByRole("link").click();
  await sees("dl", new RegExp(`Owner${carts[11].member} live.*Epoch${carts[11].epoch}WhyIt ranked first`));
  await sees("[aria-label=Candidates] tbody tr:first-child", `${carts[11].member} (owner)`);
  await sees("[aria-label=History] tbody", /settled.*placed/);
  await sees(".note", "11 placements"); // 11 and 110 to 119
  await post(server, "placements/cart/11:remove", {});
  await sees("dl", "It has no owner");
  await sees("[aria-label=History] tbody tr:first-child", "removed");

  await search("room");
  await sees(".note", "30 placements");
  assert.deepEqual(await page.locator("[aria-label=Placements] td:first-child").allTextContents(), numbered(30, "room/"));
  await search("Room/7");
  await sees(".note", "Did you mean room/7?");
  await go("#/identity?id=no+kind/7");
  await sees(".problem", "a kind is an ASCII letter or digit");
  await check();
});

test("locks", async () => {
  const lock = "locks/jobs/nightly:acquire";
  const first = await post(server, lock, { holder: "worker-1", ttl: "5m" });
  const { session } = await post(server, "sessions", { holder: "worker-2", ttl: "5m" });
  await post(server, lock, { session: session.id, stay: true });
  const { page, sees, check } = await open("/#/locks");
  await sees("tr", /jobs\/nightlyexclusiveworker-1worker-2[\d.]+ s$/);
  for (const [prefix, selector, text] of [["jobs/x", ".empty", "No lock that starts with jobs/x"], ["jobs/n", "tr", "jobs/nightly"]]) {
    await page.getByLabel("Lock", { exact: true }).fill(prefix);
    await page.keyboard.press("Enter");
    await sees(selector, text);
  }
  await page.getByRole("link", { name: "jobs/nightly" }).click();
  await sees("tr", `holdsworker-1exclusive${first.token}`);
  await sees("tr", "waitsworker-2");
  await post(server, "locks/jobs/nightly:release", { session: first.session });
  await sees("tr", "holdsworker-2");
  await post(server, "locks/jobs/nightly:release", { session: session.id });
  await sees(".empty", "This lock is free");
  await check();
});

test("events", async () => {
  const { page, sees, go, check } = await open("/#/events?kind=room&prefix=live&types=settled");
  await sees(".empty", "No event matches so far");
  await place(server, "cart", ["live-cart"]);
  await place(server, "room", ["elsewhere", "live-1"]);
  await sees("tbody", "room/live-1");
  assert.equal(await page.locator("tbody tr").count(), 1);

  await page.getByRole("button", { name: "Pause" }).click();
  await place(server, "room", numbered(600, "live-many-"));
  await sees("h2", "Paused: 600 new events");
  assert.equal(await page.locator("tbody tr").count(), 1);
  await page.getByRole("button", { name: "Resume" }).click();
  assert.equal(await page.locator("tbody tr").count(), 500);
  await sees(".skipped", "Showing the newest 500. Skipped 101 older events.");

  await go("#/events?kind=no+kind");
  await sees(".problem", /rejected the filter.*a kind is an ASCII letter/);
  await sees("#freshness", "Live");
  await check();
});

test("users' text stays text", async () => {
  const keys = [markup, "..", ".", "a/../b//c/", "100% ?x=1&y#z+", "%41", "x:place", "é 日本語 👩\u200D💻", "gpj.\u202Eexe"];
  const { page, sees, go, check } = await open("/#/events?kind=device");
  await sees(".empty", "No event matches so far");
  const placements = await place(server, "device", keys);
  for (const name of [markup, ".."]) await post(server, `locks%2F${encodeURIComponent(name)}:acquire`, { holder: markup, ttl: "5m" });
  await post(server, "blocks", { kind: "device", key: "blocked", reason: markup });
  box.start("host", "--server", server.grpc, "--name", "marked", "--kinds", "other", "--label", "note=<b>bold</b>");

  const noMarkup = async () => assert.equal(await page.locator("main img, main :is(td, dd, h2) b").count(), 0);
  await sees("td", `device/${markup}`);
  await noMarkup();
  for (const { key, epoch } of placements) {
    const shown = `device/${key.replace("\u202E", "\uFFFD")}`;
    await go("#/identity?q=device");
    await page.getByRole("link", { name: shown, exact: true }).click();
    await sees("h2", `${shown} settled`);
    await sees("dd", epoch);
    await sees("[aria-label=History]", `epoch ${epoch}`);
    await noMarkup();
  }
  for (const [hash, selector, text] of [
    ["#/identity?id=device/blocked", "dd", markup],
    ["#/locks", "tr", `${markup}exclusive${markup}`],
    [`#/locks?name=${encodeURIComponent(markup)}`, "tr", `holds${markup}`],
    ["#/locks?name=..", "tr", `holds${markup}`],
    ["#/members", "td", "note=<b>bold</b>"],
    ["#/member?name=marked", "dd", "note=<b>bold</b>"],
    ["#/kind?name=other&by=note", "td", "<b>bold</b>"],
    [`#/members?name=${encodeURIComponent(markup)}`, ".empty", markup],
  ]) {
    await go(hash);
    await sees(selector, text);
    await noMarkup();
  }
  await check();
});

test("the security policy stops markup and other origins", async () => {
  const { page, problems } = await open("/");
  await assert.rejects(page.evaluate(`document.body.innerHTML = "<b></b>"`), /TrustedHTML/);
  await assert.rejects(page.evaluate(`fetch("http://${server.http.replace("127.0.0.1", "localhost")}/livez", {mode: "no-cors"})`));
  await until(async () => problems.some((p) => p.includes("connect-src")));
  await page.close();
});

test("keyboard and a narrow window", async () => {
  const { page, sees, go, check } = await open("/", { viewport: { width: 360, height: 700 }, colorScheme: "dark" });
  await sees(".verdict", "Healthy");
  for (const key of ["Tab", "Tab", "Tab", "Tab", "Enter"]) await page.keyboard.press(key);
  await sees("h1", "Identity");
  await page.keyboard.press("/");
  await page.keyboard.type("cart/5\n");
  await sees("h2", "cart/5 settled");
  assert.equal(await page.locator(":focus").getAttribute("name"), "q");

  await page.locator("dd a").focus();
  await page.waitForResponse(/v1\/history/);
  await page.waitForResponse(/v1\/history/);
  assert.equal(await page.locator(":focus").textContent(), carts[5].member, "a refresh moved the focus");

  for (const hash of ["#/overview", "#/members", "#/kinds", "#/identity?q=cart/5", "#/locks", "#/events"]) {
    await go(hash);
    await sees("tbody tr", /./);
    assert.equal(await page.evaluate("document.documentElement.scrollWidth"), 360, `${hash} is too wide`);
  }
  await check();
});

test("members", async () => {
  const { page, sees, go, check } = await open("/#/members?name=host");
  await sees(".legend", /cart 120.*room 632/);
  await page.getByRole("link", { name: "cart" }).click();
  await sees(".legend", /^cart 120$/);
  const counts = await page.locator("tbody td:nth-child(4)").allTextContents();
  assert.equal(counts.reduce((sum, n) => sum + Number(n), 0), 120);
  await sees("tr", /host-1.*live\d\.\d\d×.*\d m?s$/);

  await go("#/members");
  await post(server, "members/host-2:drain", { rate: 10 });
  await sees("tbody tr:first-child", /host-2.*draining[1-9]\d* of \d+ released.*about \d.* left \(limit 10\/s\)/);
  await post(server, "members/host-2:drain", {});
  await sees("tbody tr:first-child", "drained: nothing left");
  await check();
});

test("after a burst, the newest events are shown, and the skipped ones counted", async () => {
  const { page, sees, go, check } = await open("/");
  await box.berth("kind", "set", "file", "--settle", "on-place", "--server", server.grpc); // two events each, however slow the members are
  await page.clock.setFixedTime(Date.now()); // so that all events arrive within one second
  await go("#/events?prefix=burst&types=placed,settled");
  await sees(".empty", "No event matches so far");
  for (const batch of numbered(3, "burst-")) await place(server, "file", numbered(900, `${batch}-`));
  await place(server, "file", ["burst-last"]);
  await sees("tbody tr:first-child", /settledfile\/burst-last/);
  await sees("h2", "Newest events first");
  assert.equal(await page.locator(".skipped").textContent(), "Showing the newest 500. Skipped 4,902 older events.");
  await check();
});

test("the events start with the past of members, kinds and leaders, and continue without a repeat", async () => {
  /** @param {...string} args */
  const berth = (...args) => box.berth(...args, "--server", server.grpc);
  await berth("member", "cordon", "host-1");
  await berth("kind", "set", "past", "--attempts", "7");
  await place(server, "file", ["before-the-page"]);
  const { page, sees, go, check } = await open("/#/events");
  await sees("tbody", /kind changedpast.*created, attempts \d -> 7.*member cordonedhost-1.*an operator's command.*member joined.*leader changed/);
  await berth("member", "uncordon", "host-1");
  await sees("tbody", /member uncordonedhost-1.*kind changedpast/);
  assert.equal(await page.locator("tbody tr", { hasText: "member cordoned" }).count(), 1);
  assert.equal(await page.locator("tbody tr", { hasText: "before-the-page" }).count(), 0);

  await page.getByLabel("Types").selectOption({ label: "Members" });
  await page.getByRole("button", { name: "Filter" }).click();
  await page.locator("tbody tr", { hasText: "kind changed" }).first().waitFor({ state: "detached" });
  await sees("tbody", /member uncordoned.*member cordoned.*member joined/);

  const { read, cluster } = await (await fetch(`http://${server.http}/v1/events`)).json();
  const gaps = [{ lastIndex: "9", lastTime: new Date().toISOString() }];
  await page.route(/v1\/events/, (route) => route.fulfill({ json: { gaps, read, cluster } }), { times: 1 });
  await go("#/events?member=forgotten");
  await sees("tr.gap", "This server may lack events up to");
  assert.equal(await page.locator(".empty").count(), 0);
  await check();
});

test("the members of a kind are only those that host it", async () => {
  box.start("host", "--server", server.grpc, "--name", "lonely", "--kinds", "rare");
  const { page, sees, check } = await open("/#/members?kind=rare");
  await sees("tbody", "lonely");
  assert.doesNotMatch(await page.locator("main").innerText(), /host-1/);
  await check();
});

test("events that the server no longer has leave a gap", async () => {
  const { page, sees, go, check } = await open("/");
  const { placement, read } = await post(server, "placements/file/retained:place", {});
  const early = { result: { events: [{ index: "1", type: "SETTLED", kind: "file", key: "retained-early" }], mark: { index: "1", newest: read.index } } };
  const compacted = { error: { message: "gone", details: [{ reason: "INDEX_COMPACTED", metadata: { oldest: "1", index: read.index } }] } };
  for (const loss of [compacted, { result: { reset: { index: read.index } } }]) {
    await go("#/locks");
    await page.route(/:watch/, (route) => route.fulfill({ body: `${JSON.stringify(early)}\n${JSON.stringify(loss)}\n` }), { times: 1 });
    await go("#/events?prefix=retained&types=settled");
    await sees("tbody", new RegExp(`file/retained${placement.member}.*Events are missing here: the server no longer has them.*retained-early`));
  }
  await check();
});

test("rates and quantiles", async () => {
  /** @type {(commands: number, buckets: number[]) => string} */
  const scrape = (commands, buckets) =>
    [`berth_commands_applied_total ${commands}`, ...["0.1", "0.2", "+Inf"].map((le, i) => `berth_disk_write_duration_seconds_bucket{what="a",le="${le}"} ${buckets[i]}`)].join("\n");
  const { page, check } = await open("/");
  /** @type {(from: string, to: string) => Promise<Record<string, number>>} */
  const difference = (from, to) =>
    page.evaluate(`import("./metrics.js").then((m) => m.difference(m.parseMetrics(${JSON.stringify(from)}), m.parseMetrics(${JSON.stringify(to)}), 2))`);
  const [first, second] = [scrape(10, [50, 50, 50]), scrape(1e3, [130, 150, 150])];
  const { commands, diskMedian, diskLatency, lookupLatency } = await difference(first, second);
  assert.deepEqual([commands, diskMedian.toFixed(4), diskLatency.toFixed(4), lookupLatency], [495, "0.0625", "0.1950", NaN]);
  assert.deepEqual(await difference(second, first), {}, "a restart must leave a gap");
  await check();
});
