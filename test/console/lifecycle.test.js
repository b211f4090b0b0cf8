// Always-on identities and unhealthy members.

import { after, test } from "node:test";
import { Sandbox, post } from "./harness.js";

const box = new Sandbox();
after(() => box.close());

test("an always-on identity and an unhealthy member", async () => {
  const [server] = await box.dev("--servers", "1", "--hosts", "1");
  await post(server, "placements/room/lobby:place", { keep: true });
  await post(server, "members/host-1:drain", {});
  const { page, sees, go, check } = await box.open(`http://${server.http}/console/`);
  await sees(".tile", "Kept running11 without a settled owner");
  await page.getByRole("link", { name: "Kept running" }).click();
  await page.getByRole("link", { name: "room/lobby" }).click();
  await sees("dl", /It has no owner.*Kept runningsince .*Waiting: \w/);

  // berth host never fails an activation, so the test adds the mark to the server's response.
  await page.route(/v1\/members/, async (route) => {
    const json = await (await route.fetch()).json();
    json.members[0].unhealthyKinds = ["cart"];
    await route.fulfill({ json });
  });
  await go("#/members");
  await sees("tr", /host-1.*unhealthyfails to activate cart/);

  // Nor does it set alarms.
  await page.route(/explain=true/, async (route) => {
    const json = await (await route.fetch()).json();
    json.explanation.alarm = { due: "2020-06-01T00:00:00Z", waitsFor: "a member", failures: 2, lastFailure: "<b>down</b>" };
    await route.fulfill({ json });
  });
  await page.goBack();
  await sees("dl", /Alarm.+Waiting for a memberAlarm failures2 in a row, the last: <b>down<\/b>/);
  await page.unrouteAll({ behavior: "wait" });
  await check();
});
