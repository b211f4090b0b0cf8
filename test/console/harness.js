// Starts berth's processes and headless Chromium for the console's tests. Everything listens on
// loopback. The environment variable CHROMIUM names the browser if it is not chromium on the PATH.

import assert from "node:assert/strict";
import { execFile, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer, request } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { chromium } from "playwright-core";

const binary = `${import.meta.dirname}/../../bin/berth`;
const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !/^(BERTH|OTEL)_/.test(name)));
const timeoutMs = 60_000;

/** @typedef {{name: string, role: string, grpc: string, http: string, pid: number, args: string[]}} Server */

/**
 * Waits until check returns something, and returns that.
 * @template T
 * @param {() => Promise<T>} check may throw
 */
export async function until(check) {
  for (const deadline = Date.now() + timeoutMs; ; await sleep(100)) {
    try {
      const result = await check();
      assert.ok(result, `timed out: ${check}`);
      return result;
    } catch (error) {
      if (Date.now() > deadline) throw error;
    }
  }
}

/** A directory, the processes that use it, and a browser. */
export class Sandbox {
  dir = mkdtempSync(join(tmpdir(), "berth-console-"));
  /** @type {(() => unknown)[]} */
  #cleanups = [() => rmSync(this.dir, { recursive: true, force: true })];
  /** @type {import("playwright-core").Browser | undefined} */
  #browser;
  /** @type {Promise<unknown> | undefined} */
  #fleetBuilt;

  async close() {
    for (const cleanup of this.#cleanups.reverse()) await cleanup();
  }

  /** @param {...string} args */
  berth(...args) {
    return promisify(execFile)(binary, args, { cwd: this.dir, env });
  }

  /**
   * Runs berth in the background, until the sandbox closes.
   * @param {...string} args
   */
  start(...args) {
    return this.#spawn(binary, args);
  }

  /**
   * Runs the program in the directory fleet until the sandbox closes, and waits until it is ready.
   * @param {Server} server
   * @param {...string} args
   */
  async fleet(server, ...args) {
    const program = join(this.dir, "fleet");
    await (this.#fleetBuilt ??= promisify(execFile)("go", ["build", "-o", program, "./fleet"], { cwd: import.meta.dirname }));
    const child = this.#spawn(program, ["-server", server.grpc, ...args]);
    const [result] = await Promise.race([once(child.stdout, "data"), once(child, "exit")]);
    assert.equal(String(result), "ready\n", `fleet ${args.join(" ")} has exited`);
    return child;
  }

  /**
   * @param {string} program
   * @param {string[]} args
   */
  #spawn(program, args) {
    const child = spawn(program, args, { cwd: this.dir, env, stdio: ["ignore", "pipe", "ignore"] });
    const exited = once(child, "exit");
    this.#cleanups.push(() => (child.kill("SIGKILL"), exited));
    return child;
  }

  /**
   * Starts berth dev, and returns its servers.
   * @param {...string} args
   * @returns {Promise<Server[]>}
   */
  async dev(...args) {
    const dir = ["--data-dir", join(this.dir, "dev")];
    const { stdout } = await this.berth("dev", "--detach", "--port", "0", "-o", "json", ...dir, ...args);
    this.#cleanups.push(() => this.berth("dev", "stop", ...dir));
    return JSON.parse(stdout).servers;
  }

  /**
   * Starts servers. Members keep the default lease of a minute even on a busy machine.
   * @param {number} n
   */
  async servers(n, lease = "60s") {
    const servers = await this.dev("--servers", String(n), "--hosts", "0"); // it finds free ports, but takes no lease
    await this.berth("dev", "stop", "--data-dir", "dev");
    for (const server of servers) server.pid = Number(this.start(...server.args.slice(1), "--member-ttl", lease).pid);
    await until(() => this.berth("count", "--server", servers[0].grpc));
    return servers;
  }

  /**
   * Starts a reverse proxy that serves a server's HTTP port below a path, and returns that URL.
   * @param {Server} server
   * @param {string} prefix
   */
  async reverseProxy(server, prefix) {
    const proxy = createServer(({ url = "", method, headers }, response) => {
      if (!url.startsWith(prefix)) return void response.writeHead(404).end("outside the proxy's prefix");
      const forwarded = request(`http://${server.http}${url.slice(prefix.length)}`, { method, headers }, (upstream) => {
        upstream.pipe(response.writeHead(upstream.statusCode ?? 502, upstream.headers));
      });
      forwarded.on("error", () => response.destroy()).end();
      response.on("close", () => forwarded.destroy());
    });
    await once(proxy.listen(0, "127.0.0.1"), "listening");
    this.#cleanups.push(() => proxy.close().closeAllConnections());
    return `http://127.0.0.1:${/** @type {import("node:net").AddressInfo} */ (proxy.address()).port}${prefix}`;
  }

  /**
   * Opens a tab. Its check fails if the page has thrown an error, has violated its security policy,
   * has sent anything but GET, or has requested anything from another origin.
   * @param {string} url
   * @param {import("playwright-core").BrowserContextOptions} [options]
   */
  async open(url, options) {
    if (!this.#browser) {
      const executablePath = process.env.CHROMIUM ?? execFileSync("sh", ["-c", "command -v chromium"], { encoding: "utf8" }).trim();
      const args = ["--disable-gpu", "--disable-quic", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE localhost"];
      const browser = (this.#browser = await chromium.launch({ executablePath, args }));
      this.#cleanups.push(() => browser.close());
    }
    const page = await this.#browser.newPage(options);
    page.setDefaultTimeout(timeoutMs);
    /** @type {string[]} */
    const problems = [];
    page.on("pageerror", (error) => problems.push(String(error)));
    page.on("console", (m) => /Content.Security.Policy|Trusted/i.test(m.text()) && problems.push(m.text()));
    page.on("request", (r) => (r.method() === "GET" && new URL(r.url()).origin === new URL(url).origin) || problems.push(`${r.method()} ${r.url()}`));
    await page.goto(url);
    return {
      page,
      problems,
      /**
       * Waits until an element that matches the selector contains the text.
       * @param {string} selector
       * @param {string | RegExp} text
       */
      async sees(selector, text) {
        try {
          await page.locator(selector).filter({ hasText: text }).first().waitFor();
        } catch {
          assert.fail(`no ${selector} has ${text}. ${problems.join(" ")} The page has:\n${await page.locator("body").innerText()}`);
        }
      },
      /** @param {string} hash */
      go: (hash) => page.goto(new URL(hash, url).href),
      async check() {
        await page.close();
        assert.deepEqual(problems, []);
      },
    };
  }
}

/**
 * Makes a write through the HTTP API, and returns the response.
 * @param {Server} server
 * @param {string} path
 * @param {object} body
 * @returns {Promise<any>}
 */
export async function post(server, path, body) {
  const response = await fetch(`http://${server.http}/v1/${path}`, { method: "POST", body: JSON.stringify(body) });
  const text = await response.text();
  assert.ok(response.ok, `${path}: ${text}`);
  return JSON.parse(text);
}

/**
 * Places identities, and returns their placements.
 * @param {Server} server
 * @param {string} kind
 * @param {string[]} keys
 * @returns {Promise<{key: string, member: string, epoch: string}[]>}
 */
export async function place(server, kind, keys) {
  const identities = keys.map((key) => ({ kind, key }));
  return until(async () => {
    const { results } = await post(server, "placements:batchPlace", { identities });
    return results.map((/** @type {any} */ r) => (assert.ok(!r.error, r.error?.message), r.placement));
  });
}

/** @type {(n: number, prefix?: string) => string[]} */
export const numbered = (n, prefix = "") => Array.from({ length: n }, (_, i) => prefix + i);
