// Checks the manual's site in Chromium: node site.mjs FOLDER. It is here to share the console's Playwright.

import assert from "node:assert/strict";
import { once } from "node:events";
import { readFile, readdir } from "node:fs/promises";
import { createServer } from "node:http";
import { extname, join } from "node:path";
import { argv, env } from "node:process";
import { after, test } from "node:test";
import { chromium } from "playwright-core";

const folder = argv[2];
const types = { ".html": "text/html", ".css": "text/css", ".js": "text/javascript", ".svg": "image/svg+xml" };

const server = createServer((request, response) => {
  const path = new URL(request.url, origin).pathname.replace(/\/$/, "/index.html");
  readFile(join(folder, path)).then(
    (body) => response.writeHead(200, { "Content-Type": types[extname(path)] ?? "text/plain" }).end(body),
    () => response.writeHead(404).end(),
  );
});
await once(server.listen(0, "127.0.0.1"), "listening");
const origin = `http://127.0.0.1:${server.address().port}`;
const browser = await chromium.launch({ executablePath: env.SHARDSTREAM_BROWSER ?? "/usr/bin/chromium" });
after(async () => {
  await browser.close();
  server.close();
});

/** Returns a new page, and a list that collects its errors. Requests to other hosts are errors, and are not sent. */
async function open(t) {
  const context = await browser.newContext({ baseURL: origin });
  t.after(() => context.close());
  const page = await context.newPage();
  const problems = [];
  await context.route(
    (url) => url.origin !== origin,
    (route) => {
      problems.push(`${page.url()} loads ${route.request().url()}`);
      return route.abort();
    },
  );
  context.on("response", (response) => response.ok() || problems.push(`${response.url()} is missing`));
  page.on("pageerror", (error) => problems.push(`${page.url()}: ${error.message}`));
  return { page, problems };
}

test("each page loads only the site's files, and shows no raw Markdown", async (t) => {
  const { page, problems } = await open(t);
  // The request stays unanswered, because each page would build the index of the search again.
  await page.route("/search.json", () => {});
  const files = (await readdir(folder, { recursive: true })).filter((file) => file.endsWith(".html"));
  assert.ok(files.length > 40, `found only ${files.length} pages`);
  for (const file of files) {
    await page.goto(file);
    // GitHub needs no blank line before a list or a table, but the site does.
    for (const text of await page.locator("article p:not(:has(pre))").allTextContents()) {
      if (/\n *(-|1\.) |\| ---|```/.test(text)) problems.push(`${file} shows raw Markdown: ${text}`);
    }
  }
  assert.deepEqual(problems, []);
});

test("the page of commands is generated from the program's help", async () => {
  assert.match(await readFile(join(folder, "reference/commands/index.html"), "utf8"), /--data-dir/);
});

for (const [query, target] of [
  ["throttled", "/runbooks/troubleshooting/#puts-are-throttled"],
  ["disk full", "/runbooks/troubleshooting/#disk-full"],
  ["ExpiredIteratorException", "/runbooks/troubleshooting/#expirediteratorexception"],
  ["quorum", "/runbooks/recovery/"],
  ["write-ahead log", "/start/concepts/"],
  ["mTLS", "/deploy/tls/"],
  ["corruption", "/runbooks/recovery/"],
  ["replication factor", "/start/concepts/"],
  ["high availability", "/start/concepts/"],
  ["disaster recovery", "/operate/disaster-recovery/"],
  ["RPO", "/operate/disaster-recovery/"],
  ["deduplication", "/start/concepts/"],
  ["OIDC", "/deploy/identities/"],
  ["dead-letter queue", "/develop/queues/"],
  ["rollback", "/operate/upgrades/"],
  ["permissions", "/reference/permissions/"],
  ["tiered storage", "/operate/disk-space/"],
  ["load balancer", "/deploy/network/"],
  ["RateLimit", "/develop/clients/"],
]) {
  test(`a search for "${query}" has ${target} among the first three results`, async (t) => {
    const { page, problems } = await open(t);
    await page.goto("/");
    await page.getByRole("button", { name: "Search" }).first().click();
    await page.getByRole("combobox", { name: "Search" }).fill(query);
    const results = page.getByRole("option");
    await results.first().waitFor();
    const first = await results.evaluateAll((links) => links.slice(0, 3).map((a) => a.pathname + a.hash));
    const found = first.some((link) => link.startsWith(target));
    assert.ok(found, `the first results are ${first}`);
    assert.deepEqual(problems, []);
  });
}
