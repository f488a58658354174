import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFile } from "node:fs/promises";
import { test } from "node:test";
import { gzipSync } from "node:zlib";
import { aggregate, putRecords } from "./clients.mjs";
import { program, screenshot, signIn, startDev, startWithKey } from "./harness.mjs";

const hostile = "-<img src=x onerror=alert(1)> it's $(id) \\n #?&\u202e";
const orders = Array.from({ length: 300 }, (_, n) => [`user-${n % 10}`, JSON.stringify({ order: n })]);

const click = (page, name) => page.getByRole("button", { name, exact: true }).click();

/** Replaces the query, and waits for the gateway's first answer. */
async function search(page, fields) {
  for (const input of await page.getByRole("searchbox").all())
    if (await input.inputValue()) await input.clear();
  for (const [label, text] of Object.entries(fields)) await page.getByLabel(label).fill(text);
  await Promise.all([page.waitForResponse("**/search"), click(page, "Search")]);
}

async function download(page) {
  const [file] = await Promise.all([page.waitForEvent("download"), click(page, "Download")]);
  await click(page, "Done");
  return parseLines(await readFile(await file.path(), "utf8"));
}

async function runCommand(page) {
  await click(page, "CLI command");
  const command = await page.locator("dialog pre").textContent();
  await page.keyboard.press("Escape");
  assert.doesNotMatch(command, /\u202e/);
  const env = { program, AWS_EC2_METADATA_DISABLED: "true" };
  const script = `shardstream() { "$program" "$@"; }\n${command}`;
  return parseLines(execFileSync("/bin/sh", ["-c", script], { env, encoding: "utf8", stdio: "pipe" }));
}

const shownData = (page) => page.locator("tbody td:nth-child(4)").allTextContents();

const parseLines = (text) =>
  text
    .trim()
    .split("\n")
    .map((line) => JSON.parse(line))
    .map((line) => ({ ...line, arrival: Date.parse(line.arrival) }));

test("a search finds records by each field, and its address repeats it", async (t) => {
  const server = await startDev(t, "--stream", "orders:2");
  const { Records } = await putRecords(server, "orders", orders);
  const page = await server.open("#/streams/orders/search", {
    expectedStatuses: [400],
    timezoneId: "Asia/Tokyo",
  });
  await page.getByText(/^300 records, \d/).waitFor();
  assert.ok(await page.getByText("Times are in your time zone").isHidden());

  const inShard1 = Records.slice(0, 10).filter(({ ShardId }) => ShardId.endsWith("1")).length;
  for (const [fields, found] of [
    [{ "Partition key": "user-7" }, "Found 30 records."],
    [{ "Data contains": 'ORDER":29', From: "1h 30min" }, "Found 11 records."],
    [{ "Data contains": "order", Until: "1d" }, "Found no record."],
    [{ "Regular expression": ":1?7}" }, "Found 2 records."],
    [{ JSON: "order < 10", Shards: "shardId-000000000001" }, `Found ${inShard1} record`],
    [{ JSON: "$.order >" }, "The search failed."],
    [{ JSON: '{"order":[47]}', From: "2020-01-31 9:00" }, "Found 1 record."],
  ]) {
    await search(page, fields);
    await page.getByRole("status").getByText(found).waitFor();
  }
  await page.getByText("Times are in your time zone, Asia/Tokyo").waitFor();

  const other = await server.open(new URL(page.url()).hash, { timezoneId: "UTC" });
  await other.getByRole("button", { name: '{"order":47}' }).waitFor();
  assert.equal(await other.getByLabel("From").inputValue(), "2020-01-31 00:00:00");

  await search(page, { "Partition key": "user-7" });
  await page.getByText(/^Read 300 records .* in 2 shards/).waitFor();

  await search(page, { Sequence: ` ${Records[123].SequenceNumber}` });
  await page.getByRole("dialog").getByText("order: 123").waitFor();
  await page.goBack();
  await page.getByText("Found 30 records.").waitFor();

  await page.getByLabel("From").fill("20261226");
  await page.getByLabel("Shards").fill("first");
  await click(page, "Search");
  await page.getByText("Write 15m").waitFor();
  await page.getByText("Write shard numbers").waitFor();
});

test("the tail leads to a search, whose download and command give the same whole records", async (t) => {
  const server = await startDev(t, "--stream", "orders:1");
  await putRecords(server, "orders", [
    [hostile, hostile],
    ["outer", aggregate("inner", "first", hostile.slice(0, -1))],
    ["logs", gzipSync(`zipped ${hostile}`)],
    ["large", "x".repeat(100_000) + hostile],
    ["binary", Buffer.concat([Buffer.from([0xff]), Buffer.from(hostile)])],
  ]);
  const page = await server.open("#/");
  await page
    .getByRole("row", { name: /^orders .* 5 [\d.]+ (Ki)?B/ })
    .getByRole("link", { name: "orders" })
    .click();
  await page.getByRole("button", { name: /^zipped -<img.* gzip$/ }).waitFor();
  await page.getByLabel("Data contains").fill("ONERROR");
  await page.getByRole("link", { name: "Search the whole stream" }).click();
  await page.getByText("Found 5 records.").waitFor();
  for (const badge of ["KPL 2", "gzip", "Truncated"]) await page.getByText(badge, { exact: true }).waitFor();
  await screenshot(page, "search-kinds");
  assert.equal((await download(page))[1].part, 1);

  await search(page, { "Data contains": hostile, From: "1 day ago", Shards: "all" });
  await page.getByText("Found 4 records.").waitFor();
  const lines = await download(page);
  assert.deepEqual(
    lines.map((line) => line.data ?? Buffer.from(line.dataBase64, "base64").subarray(1).toString()),
    [hostile, `zipped ${hostile}`, "x".repeat(100_000) + hostile, hostile],
  );
  assert.deepEqual(await runCommand(page), lines);
});

test("a search stops when it is cancelled, full or blocked, and continues without a gap", async (t) => {
  const server = await startDev(t, "--stream", "orders:1");
  await putRecords(server, "orders", orders);
  const page = await server.open("#/streams/orders/search", { expectedStatuses: [429] });

  let hold;
  const held = new Promise((resolve) => (hold = resolve));
  await page.route("**/search", hold, { times: 1 }); // never answers
  await click(page, "Search");
  await held;
  await click(page, "Cancel");
  await page.getByText("You stopped the search.").waitFor();
  await page.route("**/search", (route) => route.fulfill({ status: 429, json: {} }), { times: 1 });
  await click(page, "Continue");
  await page.getByText("Found 200 records so far. Continue for more").waitFor();
  await page.getByText("Read 200 of 300 records").waitFor();
  assert.equal((await download(page)).length, 300);

  await page.route("**/search", (route) => {
    const { cursor } = route.request().postDataJSON();
    const totals = { scanned: 200, scannedBytes: 1, total: 300, shards: 1, expired: 0 };
    route.fulfill({ json: { ...totals, cursor, records: [], unreadable: [0], problem: "No leader." } });
  });
  await click(page, "Continue");
  await page.getByText("The search is incomplete. Found 200 records").waitFor();
  await page.getByText("Cannot read shard 0").waitFor();
  await screenshot(page, "search-blocked");
  await page.unroute("**/search");
  await click(page, "Try again");
  await page.getByText("Found 300 records. The search is complete.").waitFor();
});

test("a search says that the key may not read the stream", async (t) => {
  const server = await startWithKey(t, { streams: ["orders"] }, "--stream=orders", "--stream=payroll");
  const page = await server.open("#/streams/payroll/search?text=bonus", { expectedStatuses: [401, 403] });
  await signIn(page);
  await page.getByText("Your access key lacks this permission").waitFor();
  await page.evaluate(() => location.assign("#/streams/orders/search?text=bonus"));
  await page.getByText("Found no record. The search is complete.").waitFor();
});

/** Puts 1,200 records into all shards of the stream orders, in 30 calls. */
async function putRounds(server) {
  for (let first = 0; first < 1200; first += 40) {
    const round = Array.from({ length: 40 }, (_, i) => [`user-${first + i}`, `order ${first + i}`]);
    await putRecords(server, "orders", round);
  }
}

test("the first page has the oldest matches, in the order of the download and the command", async (t) => {
  const server = await startDev(t, "--stream", "orders:8");
  await putRounds(server);
  const page = await server.open("#/streams/orders/search?text=order");
  await page.getByText("Found 200 records so far. Continue").waitFor();
  const lines = await download(page);
  const arrivals = lines.map(({ arrival }) => arrival);
  assert.equal(new Set(lines.map(({ data }) => data)).size, 1200);
  assert.deepEqual(arrivals, arrivals.toSorted());
  assert.deepEqual(
    await shownData(page),
    lines.slice(0, 50).map(({ data }) => data),
  );
  assert.deepEqual(await runCommand(page), lines);
});

test("the address of a later page shows the same rows", async (t) => {
  const server = await startDev(t, "--stream", "orders:8");
  await putRounds(server);
  const page = await server.open("#/streams/orders/search?text=order");
  await click(page, "Continue");
  await page.getByText("Found 1,200 records.").waitFor();
  await click(page, "Next");
  await page.getByText(/51\D+100/).waitFor();
  const other = await server.open(new URL(page.url()).hash);
  await other.getByText("Continue for more").waitFor();
  assert.deepEqual(await shownData(other), await shownData(page));
});

test("the address, the download and the command leave out records that arrive after the search", async (t) => {
  const server = await startDev(t, "--stream", "orders:2");
  await putRecords(server, "orders", orders.slice(0, 30));
  const page = await server.open("#/streams/orders/search?text=order&from=1h");
  await page.getByText("Found 30 records.").waitFor();
  await putRecords(server, "orders", orders.slice(30, 42));
  assert.equal((await download(page)).length, 30);
  assert.equal((await runCommand(page)).length, 30);
  const other = await server.open(new URL(page.url()).hash);
  await other.getByText("Found 30 records.").waitFor();
  await click(page, "Search");
  await page.getByText("Found 42 records.").waitFor();
});

test("a regular expression finds characters that JSON has escaped", async (t) => {
  const server = await startDev(t, "--stream", "orders:1");
  await putRecords(server, "orders", [
    ["plain", `{"name":"Müller","path":"/api/orders/7"}`],
    ["escaped", String.raw`{"name":"M\u00fcller","path":"\/api\/orders\/7"}`],
  ]);
  for (const regexp of ["M(ü|ue)ller", String.raw`/api/orders/\d+`]) {
    const page = await server.open(`#/streams/orders/search?${new URLSearchParams({ regexp })}`);
    assert.match(await page.getByText("The search is complete.").innerText(), /Found 2 records/);
  }
});

test("the explanation of an empty search is in the time zone of its fields", async (t) => {
  const server = await startDev(t, "--stream", "orders:1");
  const page = await server.open("#/streams/orders/search", { timezoneId: "Asia/Tokyo" });
  await search(page, { From: "2020-01-31 9:00", Until: "2020-01-31 10:00" });
  const explanation = await page.getByText("has no records from").innerText();
  assert.match(explanation, /from 2020-01-31 09:00:00 until 2020-01-31 10:00:00\./);
});
