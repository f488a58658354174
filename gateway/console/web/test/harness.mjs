// The browser tests run the real program and headless Chromium:
//
//   test("the list shows a stream", async (t) => {
//     const server = await startDev(t, "--stream", "orders:2");
//     const page = await server.open("#/");
//     await page.getByRole("link", { name: "orders" }).waitFor();
//     await screenshot(page, "streams");
//   });
//
// `node test/NAME.test.mjs` runs one file, and `node test/all.mjs` runs all files in one browser.
//
//   SHARDSTREAM_PROGRAM      the binary; default: bin/shardstream
//   SHARDSTREAM_BROWSER      default: /usr/bin/chromium
//   SHARDSTREAM_ASSETS       a folder of built assets that replace those in the binary
//   SHARDSTREAM_SCREENSHOTS  a folder; without it, screenshot does nothing
//   SHARDSTREAM_BASE_PORT    the playground looks for free ports from here; default: 9000
//   SHARDSTREAM_LONG         if it is not empty, the slow cases run too

import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { createHash, createHmac, randomUUID } from "node:crypto";
import { once } from "node:events";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { chromium } from "playwright-core";

const { env } = process;
export const program =
  env.SHARDSTREAM_PROGRAM ?? fileURLToPath(new URL("../../../../bin/shardstream", import.meta.url));
// The program reads its settings from such variables too. It must not find the user's AWS credentials.
const programEnv = {
  ...Object.fromEntries(Object.entries(env).filter(([name]) => !/^(SHARDSTREAM|AWS)_/.test(name))),
  AWS_ACCESS_KEY_ID: "test",
  AWS_SECRET_ACCESS_KEY: "test",
  AWS_EC2_METADATA_DISABLED: "true",
};
const secretKey = "s3cret";
const patienceMs = 60_000;
const viewports = { wide: { width: 1440, height: 900 }, narrow: { width: 390, height: 844 } };

let browser; // a promise
after(async () => (await browser)?.close());

/** Starts `shardstream dev` with further flags. It stops when the test ends. */
export function startDev(t, ...flags) {
  const ports = ["--listen", "127.0.0.1:0", "--grpc-listen", "127.0.0.1:0"];
  return start(t, (dir) => ["dev", "--data-dir", dir, ...ports, "--transition-delay", "0", ...flags]);
}

/** Starts `shardstream dev` with one access key, whose rights are fields of keys.yaml. Pages sign in with signIn. */
export function startWithKey(t, rights, ...flags) {
  return startWithCredentials(t, { keys: [{ "access-key": "AKID", user: "alice", ...rights }] }, ...flags);
}

/** Starts `shardstream dev` with the fields of keys.yaml, without the secrets. The server's own calls use the first key. */
export async function startWithCredentials(t, { keys, ...rest }, ...flags) {
  const dir = await mkdtemp(join(tmpdir(), "shardstream-keys-"));
  const file = join(dir, "keys.yaml");
  const withSecrets = keys.map((key) => ({ "secret-key": secretKey, ...key }));
  await writeFile(file, JSON.stringify({ keys: withSecrets, ...rest }), { mode: 0o600 });
  const server = await startDev(t, "--auth=sigv4", "--credentials", file, ...flags);
  t.after(() => rm(dir, { recursive: true }));
  return Object.assign(server, { credentialsFile: file, accessKey: keys[0]["access-key"] });
}

export async function signIn(page, accessKey = "AKID") {
  await page.getByLabel("Access key").fill(accessKey);
  await page.getByLabel("Secret key").fill(secretKey);
  await page.keyboard.press("Enter");
  await page.getByText("Sign out").waitFor();
}

/** Starts `shardstream playground` with further flags. It stops when the test ends. */
export async function startPlayground(t, ...flags) {
  const base = await freePorts(60);
  const ports = ["--base-port", String(base), "--gateway-listen", `127.0.0.1:${base}`];
  const server = await start(t, (dir) => ["playground", "--dir", dir, ...ports, ...flags]);
  return Object.assign(server, { brokers: [10, 20, 30].map((port) => `127.0.0.1:${base + port}`) });
}

/** Starts a further gateway of a playground. It stops when the test ends. */
export async function startGateway(t, { brokers }) {
  const address = `127.0.0.1:${await freePorts(1)}`;
  const child = spawn(program, ["gateway", "--brokers", brokers.join(), "--listen", address], {
    env: programEnv,
    stdio: "ignore",
  });
  t.after(() => child.kill());
  const server = new Server("", child.pid);
  server.endpoint = `http://${address}`;
  await until(() => server.kinesis("ListStreams").catch(() => false));
  return server;
}

/** Repeats a check until it returns a truthy value, and returns that value. */
export async function until(check) {
  for (const endMs = Date.now() + patienceMs; Date.now() < endMs; await pause(100)) {
    const value = await check();
    if (value) return value;
  }
  assert.fail(`never true: ${check}`);
}

/** Starts Chromium without the popups of its address bar, which cost a second of processor time for each page. */
async function launch() {
  const executablePath = env.SHARDSTREAM_BROWSER ?? "/usr/bin/chromium";
  // Only the last --disable-features counts, and Playwright shows its own only in the arguments of a process.
  const probe = await chromium.launchServer({ executablePath, host: "127.0.0.1" });
  const disabled = probe.process().spawnargs.find((arg) => arg.startsWith("--disable-features="));
  await probe.kill();
  const unused = "WebUIOmniboxPopup,WebUIOmniboxAimPopup,SpareRendererForSitePerProcess";
  return chromium.launch({ executablePath, args: [`${disabled},${unused}`] });
}

async function start(t, argumentsFor) {
  browser ??= launch();
  const dir = await mkdtemp(join(tmpdir(), "shardstream-console-"));
  const child = spawn(program, argumentsFor(dir), { env: programEnv });
  const ended = new Promise((resolve) => child.on("close", resolve));
  const server = new Server(dir, child.pid);
  t.after(async () => {
    await Promise.allSettled(server.pages.map((page) => page.context().close()));
    child.kill();
    await ended;
    await rm(dir, { recursive: true, force: true });
    assert.deepEqual(server.problems, [], "the browser reported errors");
  });
  server.endpoint = await printedEndpoint(child);
  return server;
}

function printedEndpoint(child) {
  return new Promise((resolve, reject) => {
    let output = "";
    const read = (chunk) => {
      output += chunk;
      const found = output.match(/^endpoint: (\S+)\n/m);
      if (found) resolve(found[1]);
    };
    const fail = () => reject(new Error(`${program} did not start:\n${output}`));
    child.stdout.on("data", read);
    child.stderr.on("data", read);
    child.on("error", reject).on("close", fail);
    setTimeout(fail, patienceMs).unref();
  });
}

/** Runs a command of the program. It throws if the command fails. */
export const run = (...words) => promisify(execFile)(program, words, { env: programEnv });

/** Returns the header fields of Signature Version 4. */
function sign(url, { method, body = "" }, accessKey) {
  const hash = (text) => createHash("sha256").update(text).digest("hex");
  const time = new Date().toISOString().replace(/[-:]|\.\d+/g, "");
  const fields = { "amz-sdk-invocation-id": randomUUID(), host: url.host, "x-amz-date": time };
  const names = Object.keys(fields).join(";");
  const lines = Object.entries(fields).map((field) => field.join(":"));
  url.searchParams.sort();
  const canonical = [method, url.pathname, url.searchParams, ...lines, "", names, hash(body)].join("\n");
  const scope = [time.slice(0, 8), "us-east-1", "kinesis", "aws4_request"];
  const toSign = ["AWS4-HMAC-SHA256", time, scope.join("/"), hash(canonical)].join("\n");
  const signature = [...scope, toSign].reduce(
    (key, part) => createHmac("sha256", key).update(part).digest(),
    `AWS4${secretKey}`,
  );
  const credential = [accessKey, ...scope].join("/");
  const authorization = `AWS4-HMAC-SHA256 Credential=${credential}, SignedHeaders=${names}, Signature=${signature.toString("hex")}`;
  return { ...fields, authorization };
}

class Server {
  endpoint = "";
  pages = [];
  problems = [];

  constructor(dir, pid) {
    this.dir = dir;
    this.pid = pid;
  }

  /** Kills a broker of a playground. */
  async kill(node) {
    process.kill(Number(await readFile(join(this.dir, node, "pid"), "utf8")), "SIGKILL");
  }

  /** Returns the server as another access key calls it. */
  as(accessKey) {
    return Object.assign(Object.create(this), { accessKey });
  }

  /** Calls the console's API, and returns the answer. It throws after an error. */
  async api(path, body, method = body ? "POST" : "GET") {
    const url = new URL(`${this.endpoint}/_shardstream/api/${path}`);
    const request = { method, body: JSON.stringify(body) };
    const response = await fetch(url, {
      ...request,
      headers: this.accessKey && sign(url, request, this.accessKey),
    });
    const answer = await response.json();
    assert.ok(response.ok, `${method} ${path}: ${answer.code}: ${answer.message}`);
    return answer;
  }

  kinesis(operation, input = {}) {
    return this.api(`kinesis/${operation}`, input);
  }

  async dynamodb(operation, input) {
    const headers = {
      "X-Amz-Target": `DynamoDB_20120810.${operation}`,
      "Content-Type": "application/x-amz-json-1.0",
    };
    const response = await fetch(this.endpoint, { method: "POST", headers, body: JSON.stringify(input) });
    assert.ok(response.ok, await response.text());
  }

  /** Creates a table as the KCL does. */
  createLeaseTable(TableName) {
    return this.dynamodb("CreateTable", {
      TableName,
      BillingMode: "PAY_PER_REQUEST",
      KeySchema: [{ AttributeName: "leaseKey", KeyType: "HASH" }],
      AttributeDefinitions: [{ AttributeName: "leaseKey", AttributeType: "S" }],
    });
  }

  /**
   * Opens the console at a route such as "#/cluster". Any exception, logged error or CSP violation
   * fails the test. Chromium also logs each error status of the API: list the expected statuses.
   */
  async open(hash = "#/", { expectedStatuses = [], losesResponses = false, timezoneId } = {}) {
    const page = await (
      await browser
    ).newPage({ viewport: viewports.wide, ignoreHTTPSErrors: true, timezoneId });
    this.pages.push(page);
    page.setDefaultTimeout(patienceMs);
    page.on("pageerror", (error) => this.problems.push(error.stack));
    page.on("console", (message) => {
      const expected = expectedStatuses.some((status) => message.text().includes(`a status of ${status}`));
      const lost = losesResponses && message.text().includes("net::ERR_");
      if (message.type() === "error" && !expected && !lost)
        this.problems.push(`${message.text()} ${message.location().url}`);
    });
    const url = `${this.endpoint}/_shardstream/console/`;
    if (env.SHARDSTREAM_ASSETS) await replaceAssets(page, url, env.SHARDSTREAM_ASSETS);
    await page.goto(url + hash);
    return page;
  }
}

/** Serves the page's files from a folder, with the program's content security policy. */
async function replaceAssets(page, url, folder) {
  const policy = (await page.request.get(url)).headers()["content-security-policy"];
  await page.route(`${url}**`, (route) => {
    const name = new URL(route.request().url()).pathname.split("/").pop() || "index.html";
    return route.fulfill({ path: join(folder, name), headers: { "content-security-policy": policy } });
  });
}

/** Saves the page as NAME-wide-light.png, NAME-narrow-dark.png and the two other combinations. Overflow fails the test. */
export async function screenshot(page, name) {
  if (!env.SHARDSTREAM_SCREENSHOTS) return;
  for (const width of ["narrow", "wide"]) {
    for (const colorScheme of ["dark", "light"]) {
      await page.setViewportSize(viewports[width]);
      await page.emulateMedia({ colorScheme });
      await page.waitForTimeout(200); // plots redraw after a resize
      const path = join(env.SHARDSTREAM_SCREENSHOTS, `${name}-${width}-${colorScheme}.png`);
      const fullPage = (await page.getByRole("dialog").count()) === 0;
      await page.screenshot({ path, fullPage, caret: "initial" });
      const overflows = await page
        .locator("html, dialog")
        .evaluateAll((boxes) => boxes.some((box) => box.scrollWidth > box.clientWidth));
      assert.ok(!overflows, `${path} is wider than the screen`);
    }
  }
}

/** Returns the first of `count` consecutive free ports. */
export async function freePorts(count) {
  let base = Number(env.SHARDSTREAM_BASE_PORT ?? 9000); // below the ports of test/cluster, which runs at the same time
  for (let port = base; port < base + count; port++) {
    const listener = createServer().listen(port, "127.0.0.1");
    try {
      await once(listener, "listening");
      await once(listener.close(), "close");
    } catch {
      base = port + 1;
    }
  }
  return base;
}

// The options of a slow test. The release gate accepts a skip only with this reason.
export const slow = { skip: process.env.SHARDSTREAM_LONG ? false : "make test-long runs it" };
