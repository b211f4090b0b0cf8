// The warnings, the kinds and the blocks of a cluster whose requests fail.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { Sandbox, numbered, place, post, until } from "./harness.js";

const box = new Sandbox();
/** @type {import("./harness.js").Server} */
let server;

/** @param {...string} args */
const berth = (...args) => box.berth(...args, "--server", server.grpc);

before(async () => {
  [server] = await box.dev("--servers", "1", "--hosts", "2");
  await place(server, "cart", numbered(20));
  await until(() => berth("kind", "set", "cart", "--rebalance"));
  await berth("kind", "set", "room", "--require", "zone=mars");
  await post(server, "placements:batchPlace", { identities: numbered(12).map((key) => ({ kind: "room", key })) });
});
after(() => box.close());

test("a warning leads to its kind", async () => {
  const { page, sees, go, check } = await box.open(`http://${server.http}/console/`);
  await sees(".verdict", "Needs attention");
  await sees(".warnings li", /of the Place requests failed .* NO_ELIGIBLE_MEMBER/);
  await sees(".note", "Generation 0. No backup.");
  await page.locator(".warnings li", { hasText: "The kind room has no eligible member" }).getByRole("link").click();
  await sees("dl", /Members2 live.*Required labelszone=mars/);
  await sees("[aria-label='Failed requests'] tr", "roomPlaceNO_ELIGIBLE_MEMBER12");

  await go("#/kinds");
  await sees("[aria-label=Kinds] tbody tr:first-child", "room failing02––12balancedzone=marsoff");
  await sees("dl", /In progress\d+ moves?/);
  await page.getByRole("link", { name: "cart" }).click();
  await sees("[aria-label=Shares] tbody", /host-1.*host-2/);
  await check();
});

test("blocks", async () => {
  const { page, sees, check } = await box.open(`http://${server.http}/console/#/blocks`);
  await sees(".empty", "No member or identity is blocked");
  await berth("block", "cart/1", "--by", "ann", "--reason", "<b>spam</b>", "--for", "1h");
  await berth("block", "cart/2", "--by", "berth"); // as berth marks its own
  await sees("tr", /^cart\/1ann<b>spam<\/b>.*in \d+ min$/);
  await sees("tr", /^cart\/2automatic.*never$/);
  assert.equal(await page.locator("td b").count(), 0);
  await check();
});

test("the overview has the notes of berth status", async () => {
  const { page, sees, check } = await box.open(`http://${server.http}/console/`);
  const status = await (await fetch(`http://${server.http}/v1/cluster`)).json();
  const json = { ...status, warnings: undefined, problems: undefined, membersUnhealthy: 2, firstUnhealthyMember: "<b>host-1", generation: 1, locks: "1" };
  json.overdueAlarm = { kind: "auction", overdue: "1920.5s" };
  json.stuckJobs = [{ kind: "order", count: "12" }];
  json.servers.push({ name: "s2", role: "FOLLOWER" }, { name: "s3", role: "NONVOTER" });
  const lock = `all locks from before ${status.cluster}`;
  await page.route(`**/v1/locks/${encodeURIComponent(lock)}`, (route) => route.fulfill({ json: { lock: { claims: [{ session: "7", left: "90.5s" }] } } }));
  await page.route("**/v1/cluster", (route) => route.fulfill({ json }));
  await sees(".notes", "Member <b>host-1 and 1 more are unhealthy.");
  await sees(".notes", "An alarm of kind auction is overdue by 32 min.");
  await sees(".notes", "Kind order has 12 stuck jobs or messages. For the keys and the causes, run berth job list --kind order --failing");
  await sees(".notes", "only two voters");
  await sees(".notes", `no lock for at least 90 s. If all holders of the previous cluster have exited, run berth lock release '${lock}' --session 7`);
  await sees(".verdict", "Healthy");
  await check();
});
