// The console while servers fail.

import assert from "node:assert/strict";
import { after, test } from "node:test";
import { Sandbox, place, until } from "./harness.js";

const box = new Sandbox();
after(() => box.close());

test("killed and stalled servers", async (t) => {
  const servers = await box.dev("--hosts", "1");
  const { stdout } = await box.berth("status", "-o", "json", "--server", servers[0].grpc);
  const leaderName = JSON.parse(stdout).leader;
  const [leader, follower, third] = servers.toSorted((a, b) => Number(b.name === leaderName) - Number(a.name === leaderName));
  const atLeader = await box.open(`http://${leader.http}/console/`);
  const events = await box.open(`http://${leader.http}/console/#/events?kind=cart&types=settled`);
  const atFollower = await box.open(`http://${follower.http}/console/`);
  await events.sees(".empty", "No event matches so far");
  await place(leader, "cart", ["before"]);
  await events.sees("td", "cart/before");
  await atLeader.sees(".verdict", "Healthy");
  await atFollower.sees(".verdict", "Healthy");

  await t.test("the leader is killed", async () => {
    process.kill(leader.pid, "SIGKILL");
    await atFollower.sees(".verdict", `Degraded ${leader.name} is not reachable`);
    await atFollower.sees("#freshness", "Live");
    for (const tab of [atLeader, events]) {
      await tab.sees("#banner", new RegExp(`Stale: this is the state at [\\d:]+\\. Cannot reach ${leader.name}`));
      await tab.sees("#freshness", "Stale for");
    }
    await atLeader.sees(".verdict", "Unknown");
    await atLeader.sees("tbody", leader.grpc); // the last data stays
    const link = atLeader.page.locator("#banner").getByRole("link", { name: follower.name });
    assert.equal(await link.getAttribute("href"), `http://${follower.http}/console/`);
  });

  await place(follower, "cart", ["meanwhile"]);
  const restarted = box.start(...leader.args.slice(1));

  await t.test("it returns, and the tail misses and repeats nothing", async () => {
    await atLeader.sees(".verdict", "Healthy");
    await until(async () => (await atLeader.page.locator("#banner").textContent()) === "");
    await events.sees("td", "cart/meanwhile");
    assert.deepEqual(await events.page.locator("tbody td:nth-child(3)").allTextContents(), ["cart/meanwhile", "cart/before"]);
  });

  await t.test("a server stalls, and the last one has no quorum", async () => {
    restarted.kill("SIGSTOP");
    process.kill(third.pid, "SIGKILL");
    const late = await box.open(`http://${follower.http}/console/`); // it never gets a status
    await late.sees(".live tr", `${follower.name} (this one)followerreachable`);
    for (const down of [leader, third]) await late.sees(".live tr", new RegExp(`^${down.name}.*unreachable`));
    await late.check();
    await atFollower.sees(".verdict", "No quorum");
    await atFollower.sees("#banner", /Stale.*NO_QUORUM: /);
    await atLeader.sees("#banner", new RegExp(`Stale.*${leader.name} at \\S+ does not respond`));
    await events.sees("#banner", /Stale.*does not respond/);
  });

  for (const tab of [atLeader, events, atFollower]) await tab.check();
});

test("without a majority, members and identities are shown as stale", async (t) => {
  const cluster = new Sandbox();
  t.after(() => cluster.close());
  const [survivor, ...others] = await cluster.dev("--hosts", "1");
  const [cart] = await place(survivor, "cart", ["42"]);
  const { page, sees, go, check } = await cluster.open(`http://${survivor.http}/console/#/identity?id=cart/42`);
  await sees("dd", cart.member);
  await sees("#freshness", "Live");
  for (const server of others) process.kill(server.pid, "SIGKILL");
  const stale = new RegExp(`Stale: this is the state of ${survivor.name} at log index [1-9]`);

  await t.test("the overview counts the requests that fail on this server", async () => {
    await go("#/overview");
    await sees(".verdict", /No (quorum|leader)/);
    for (const command of ["lookup", "place"]) {
      await Promise.all([
        sees(".plot:has-text('Failed requests') li", new RegExp(`^${command} (0\\.0*)?[1-9]`)),
        assert.rejects(cluster.berth(command, "cart/43", "--server", survivor.grpc, "--timeout", "5s")),
      ]);
    }
  });

  await t.test("members, without a wait for a leader that is known to be missing", async () => {
    const first = page.waitForRequest(/v1\/members/);
    await page.getByRole("link", { name: "Members", exact: true }).click();
    assert.match((await first).url(), /level=stale/);
    await sees("[aria-label=Members] tr", cart.member);
    assert.equal(await page.locator(":focus-visible").count(), 0, "a click has caused a focus ring");
    await sees("#banner", stale);
    await sees("#banner", /NO_(QUORUM|LEADER): /);
    await sees("#freshness", /Stale, at most \d.* old/);
  });

  await t.test("a search", async () => {
    await go("#/identity?q=cart");
    await sees("[aria-label=Placements] tr", "cart/42");
    await sees(".card .problem", stale);
  });

  await t.test("a kind and a member", async () => {
    for (const [hash, row] of [["#/kind?name=cart", `${cart.member}1.00×1`], [`#/member?name=${cart.member}`, "cart1.00×1"]]) {
      await go(hash);
      await sees("[aria-label=Shares] tr", row);
      await sees("#banner", stale);
    }
  });

  await t.test("a kind offers no grouping by berth's own labels", async () => {
    await page.route(/v1\/members.*level=stale/, async (route) => {
      const json = await (await route.fetch()).json();
      for (const member of json.members) member.labels = { "berth.post": "1", "berth.table.cart": "2", zone: "a" };
      await route.fulfill({ json });
    });
    await go("#/kind?name=cart");
    await sees("[aria-label='Group by']", "zone");
    assert.deepEqual(await page.locator("[aria-label='Group by'] a").allTextContents(), ["member", "zone"]);
    await page.unrouteAll({ behavior: "wait" });
  });

  await t.test("a page without data does not claim a state", async () => {
    await go("#/locks");
    await sees(".empty", "No data.");
    assert.match(await page.locator("#banner").innerText(), /^Cannot load this page/);
  });

  await t.test("an identity, until the majority returns", async () => {
    await go("#/identity?id=cart/42");
    await sees("dd", cart.member);
    await sees("[aria-label=History] tr", "settled");
    await sees("#banner", stale);
    cluster.start(...others[0].args.slice(1));
    await sees("#freshness", "Live");
    assert.equal(await page.locator("#banner").textContent(), "");
  });

  await check();
});
