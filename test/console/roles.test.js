// The console of a server with TLS and roles.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { Sandbox, until } from "./harness.js";

const box = new Sandbox();
let origin = "";
let server = "";
/** @type {import("node:child_process").ChildProcess} */
let serverProcess;

/** @param {string} name */
const tls = (name) => ["--tls-cert", `certs/${name}.crt`, "--tls-key", `certs/${name}.key`, "--tls-ca", "certs/ca.crt"];

/**
 * Opens the console with a certificate. The browser does not know the test's CA.
 * @param {string} name
 */
function openAs(name) {
  const file = join(box.dir, "certs", name);
  const clientCertificates = name ? [{ origin, certPath: `${file}.crt`, keyPath: `${file}.key` }] : [];
  return box.open(`${origin}/console/#/members`, { ignoreHTTPSErrors: true, clientCertificates });
}

before(async () => {
  await box.berth("certs", "s1", "--host", "127.0.0.1");
  await box.berth("certs", "host", "--role", "member");
  await box.berth("certs", "reader", "--role", "reader");
  await box.berth("certs", "carts", "--role", "reader", "--kinds", "cart");
  // berth certs issues no certificate without a role.
  const request = "req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=nobody -keyout nobody.key -out nobody.csr";
  const signature = "x509 -req -in nobody.csr -CA ca.crt -CAkey ca.key -days 1 -out nobody.crt";
  for (const args of [request, signature]) execFileSync("openssl", args.split(" "), { cwd: join(box.dir, "certs"), stdio: "pipe" });

  // berth dev has no TLS, but it finds free ports.
  const [{ args, grpc, http }] = await box.dev("--servers", "1", "--hosts", "0");
  await box.berth("dev", "stop", "--data-dir", "dev");
  server = grpc;
  origin = `https://${http}`;
  serverProcess = box.start(...args.slice(1), ...tls("s1"));
  box.start("host", "--server", grpc, "--name", "shop", "--kinds", "cart,secret", ...tls("host"));
  for (const id of ["secret/1", "cart/docs/1"]) await until(() => box.berth("place", id, "--server", grpc, ...tls("host")));
});
after(() => box.close());

test("a browser without a certificate or a role is told so", async () => {
  for (const [name, message] of [["", "berth console --server"], ["nobody", "has no role, but /console needs role reader"]]) {
    const { page, sees } = await openAs(name);
    await sees("body", message);
    assert.equal(await page.locator("nav").count(), 0);
    await page.close();
  }
});

test("a reader sees every page", async () => {
  const { sees, go, check } = await openAs("reader");
  await sees(".legend", /^cart 1secret 1$/);
  for (const [hash, text] of [["#/overview", "Healthy"], ["#/identity?id=secret/1", "Ownershop"], ["#/kinds", "2 kinds"], ["#/blocks", "No member or"], ["#/locks", "No lock has"], ["#/events", "member joined"]]) {
    await go(hash);
    await sees("main", text);
    await sees("#freshness", "Live");
  }
  await check();
});

test("a reader that is limited to kinds sees only those", async () => {
  const { page, sees, go, check } = await openAs("carts");
  await sees(".legend", /^cart 1other kinds 1$/);
  for (const [hash, ...texts] of [["#/identity", "cart/docs/1"], ["#/kinds", "balanced"], ["#/events", "member joined"], ["#/member?name=shop", "cart1.00×", "member joined"]]) {
    await go(hash);
    for (const text of texts) await sees("tbody", text);
    assert.doesNotMatch(await page.locator("main").innerText(), /secret/);
  }
  await sees(".title", "2 placements"); // as in the list of members
  await go("#/kind?name=secret");
  await sees(".empty", "There is no kind secret that you may see");
  for (const hash of ["#/identity?id=secret/1", "#/events?kind=secret"]) {
    await go(hash);
    await sees("#banner", /Cannot load this page.*PERMISSION_DENIED.*limited to the kinds cart/);
  }
  await check();
});

test("a reader that is limited to kinds finds a key that has a slash", async () => {
  const { page, sees, go, check } = await openAs("carts");
  await go("#/identity?q=docs/1");
  await sees("[aria-label=Placements]", "cart/docs/1");
  await sees("#freshness", "Searched at");
  assert.equal(await page.locator("#banner").textContent(), "");
  await go("#/identity?q=secret/1");
  await sees(".empty", "No placement matches");
  await sees(".note", "There is no kind secret that you may see");
  await check();
});

test("berth console needs no certificate in the browser, and says in words that the server is down", async () => {
  const [line] = await once(box.start("console", "--server", server, ...tls("reader")).stdout, "data");
  const { sees, go, check } = await box.open(String(line).trim());
  await sees(".verdict", "Healthy");
  await go("#/events");
  await sees("tbody", "member joined");
  await box.berth("place", "cart/streamed", "--server", server, ...tls("host"));
  await sees("tbody", "cart/streamed");
  serverProcess.kill("SIGKILL");
  await sees("#banner", /berth console cannot reach a server's HTTP port \(see --http-server\): [\d.:]+ refuses the connection\. Retrying\.$/);
  await check();
});
