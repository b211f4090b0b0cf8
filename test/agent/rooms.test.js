// Runs the example examples/rooms as its README does, and plays it in Chromium.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { test } from "node:test";
import { Sandbox, until } from "../console/harness.js";

/** @param {string} name */
const repoPath = (name) => `${import.meta.dirname}/../../${name}`;

test("a room outlasts a deployment, and starts again after a crash", async (t) => {
  const sandbox = new Sandbox();
  t.after(() => sandbox.close());
  const env = { ...process.env, BERTH: repoPath("bin/berth"), PORT: "0" };
  const demo = spawn(process.execPath, [repoPath("examples/rooms/demo.js")], { env, stdio: ["pipe", "pipe", "inherit"] });
  const exit = once(demo, "exit");
  t.after(async () => {
    demo.kill("SIGINT");
    assert.deepEqual(await exit, [0, null]);
  });
  let output = "";
  demo.stdout.on("data", (data) => (output += data));
  /** @param {RegExp} pattern */
  const printed = (pattern) => until(async () => pattern.exec(output)?.[1]);

  /** @param {string} url */
  async function play(url) {
    const { page } = await sandbox.open(url);
    await page.getByText("(you)").waitFor();
    return { page, owner: await page.locator("#owner").innerText() };
  }

  const url = await printed(/Play at (\S+)/);
  const first = await play(url);
  assert.match(first.owner, /^v1-[abc]$/);
  assert.equal((await play(await printed(/v1-b +(\S+)/))).owner, first.owner);
  await first.page.getByText("Player 2:").waitFor();

  demo.stdin.write("\n");
  await printed(/(v1-.) has exited\./);
  assert.match((await play(url.replace("lobby", "other"))).owner, /^v2-/);
  assert.equal((await play(url)).owner, first.owner);
  await first.page.getByText("Player 3:").waitFor();
  assert.equal(await first.page.locator("#log li").count(), 1);

  const pid = Number(/process (\d+)/.exec(await first.page.locator("#detail").innerText())?.[1]);
  assert.ok(pid > 1);
  process.kill(pid, "SIGKILL");
  await first.page.getByText("the room started again on v2-").waitFor();
});
