// The rows of members' events.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { Sandbox, numbered, place, until } from "./harness.js";

const box = new Sandbox();
/** @type {import("./harness.js").Server} */
let server;

/** @param {...string} args */
const berth = (...args) => box.berth(...args, "--server", server.grpc);

/** @param {string} hash */
const open = (hash) => box.open(`http://${server.http}/console/${hash}`);

before(async () => {
  [server] = await box.dev("--servers", "1", "--hosts", "0");
});
after(() => box.close());

test("an unhealthy member is a problem", async () => {
  const following = await open("#/events");
  await following.page.getByLabel("Types").selectOption({ label: "Problems" });
  await following.page.getByRole("button", { name: "Filter" }).click();
  await box.fleet(server, "-members", "1");
  await box.fleet(server, "-members", "1", "-first", "2", "-failing");
  await berth("kind", "set", "cart", "--settle", "on-confirm");
  await berth("member", "drain", "shop-1");
  await berth("member", "undrain", "shop-1"); // its event has the same type as a change of health
  await place(server, "cart", numbered(40));

  await following.sees("tr:has(.badge.bad)", /member unhealthyshop-2.*unhealthy for kind cart/);
  const later = await box.open(following.page.url());
  await later.sees("tr:has(.badge.bad)", "member unhealthy");
  for (const { page } of [following, later]) assert.equal(await page.locator("tbody .badge.good").count(), 0);

  await later.go("#/events?member=shop-2");
  await later.sees("tr:has(.badge.good)", /member joinedshop-2.*version=v1/);
  assert.equal(await later.page.locator("tbody tr", { hasText: "member live" }).count(), 0);
  for (const tab of [following, later]) await tab.check();
});

test("a member that has rejoined is live", async () => {
  const start = () => box.fleet(server, "-members", "1", "-first", "9", "-kinds", "room");

  let member = await start();
  await until(async () => {
    member.kill("SIGKILL");
    member = await start();
    const { stdout } = await berth("events", "--member", "shop-9", "--type", "member-superseded");
    return stdout.includes("shop-9"); // on a busy machine, the lease may have expired first
  });
  const { page, sees, check } = await open("#/events?member=shop-9");
  await sees("tbody tr:first-child", /old incarnation expiredshop-9incarnation \d+ · live as incarnation \d+/);
  assert.equal(await page.locator("tbody tr:first-child .badge.bad").count(), 0);

  member.kill("SIGKILL");
  await sees("tbody tr:first-child:has(.badge.bad)", /member expiredshop-9incarnation \d+/);
  await check();
});
