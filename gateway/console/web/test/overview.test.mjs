import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { checkpoint, putRecords } from "./clients.mjs";
import { freePorts, run, screenshot, signIn, startDev, startWithCredentials, until } from "./harness.mjs";

const fill = (server, stream, kiB) => putRecords(server, stream, [["k", randomBytes(kiB << 10)]]);
const table = (page, name) => page.getByRole("table", { name });
const firstRow = (page, name, hasText) =>
  table(page, name).locator("tbody tr:first-child", { hasText }).waitFor();
const streamFlags = (names) => names.map((name) => `--stream=${name}:1`);

test("the overview has the usage of each tenant, and a tenant's key sees only its own part", async (t) => {
  const credentials = {
    tenants: [
      { name: "ads", streams: ["ads-*"], quotas: { "stored-bytes": "5GiB" } },
      { name: "finance", streams: ["finance-*"] },
    ],
    keys: [
      { "access-key": "OWNER" },
      { "access-key": "ADS", tenant: "ads" },
      { "access-key": "AUDIT", tenant: "ads", streams: ["*"] },
      { "access-key": "CLICKS", streams: ["ads-clicks"] },
    ],
  };
  const sizes = { "ads-clicks": 300, "ads-views": 100, "finance-ledger": 900, scratch: 20 };
  const server = await startWithCredentials(t, credentials, ...streamFlags(Object.keys(sizes)));
  const page = await server.open("#/overview", { expectedStatuses: [401] });
  for (const [stream, kiB] of Object.entries(sizes)) await fill(server, stream, kiB);
  await signIn(page, "OWNER");
  await firstRow(page, "Tenants", /^finance.*900 KiB\+.*900 KiB0 B$/);
  await page.getByRole("row", { name: /^ads may store 5 GiB 2 400 KiB/ }).waitFor();
  await firstRow(page, "Streams", "finance-ledger");
  await page.getByRole("region", { name: "Disks" }).getByText("with replicas").waitFor();
  await screenshot(page, "overview");
  await page.getByRole("link", { name: "ads", exact: true }).click();
  await firstRow(page, "Streams", "ads-clicks");
  assert.equal(await table(page, "Streams").locator("tbody tr").count(), 2);

  const figures = ({ tenants }) =>
    tenants.map((row) => [row.tenant, row.storedBytes, row.writtenBytes, row.readBytes]).join();
  await until(async () => figures(await server.api("overview")) === figures(await server.api("usage")));

  for (const [key, streams, tenants] of [
    ["ADS", ["ads-clicks", "ads-views"], ["ads"]],
    ["AUDIT", ["ads-clicks", "ads-views"], ["ads"]],
    ["CLICKS", ["ads-clicks"], []],
  ]) {
    const own = await server.as(key).api("overview");
    assert.deepEqual(
      own.streams.map((row) => row.stream),
      streams,
    );
    assert.deepEqual(
      own.tenants.map((row) => row.tenant),
      tenants,
    );
    assert.equal(
      own.total.storedBytes,
      own.streams.reduce((sum, row) => sum + row.storedBytes, 0),
    );
    assert.doesNotMatch(JSON.stringify(own), /finance|scratch/);
  }
  const team = await server.open("#/overview", { expectedStatuses: [401] });
  await signIn(team, "ADS");
  await firstRow(team, "Tenants", /^ads/);
  assert.doesNotMatch(await team.locator("main").innerText(), /finance|scratch|Disks|Backups/);
});

test("the list sorts all streams by size, traffic and lag, and the keyboard reaches its pager", async (t) => {
  const names = Array.from({ length: 30 }, (_, i) => `s${10 + i}`);
  const server = await startDev(t, "--queues-on-provisioned", ...streamFlags(names));
  const page = await server.open("#/");
  await putRecords(server, "s37", Array(2).fill(["k", "x"]));
  const StreamARN = "arn:aws:kinesis:us-east-1:000000000000:stream/s37";
  const source = { StreamARN, StartingPosition: { Type: "TRIM_HORIZON" } };
  await server.kinesis("CreateQueue", { QueueName: "jobs", StreamConfigurationList: [source] });
  await fill(server, "s39", 500);
  const sort = (name) => table(page, "Streams").getByRole("button", { name, exact: true }).click();
  await t.test("sorting", async () => {
    await sort("Size");
    await firstRow(page, "Streams", "s39");
    await page.getByText("All streams have 3 records and 500 KiB.").waitFor();
    await sort("Largest lag");
    await firstRow(page, "Streams", "s37");
    await putRecords(server, "s38", Array(500).fill(["k", "x"]));
    await sort("Put rate");
    await firstRow(page, "Streams", "s38");
  });

  await page.getByLabel("Filter streams").focus();
  for (const key of ["Tab", "Enter", "Tab", "Enter"]) await page.keyboard.press(key);
  await page.getByText("26–30 of 30").waitFor();
});

test("the overview has each location's last backup and last failure", async (t) => {
  const broker = `127.0.0.1:${await freePorts(1)}`;
  const server = await startDev(t, "--stream=orders:1", "--grpc-listen", broker);
  const page = await server.open("#/overview");
  const backups = page.getByRole("region", { name: "Backups" });
  await backups.getByText("This cluster has no backups.").waitFor();
  const status = async () => (await run("cluster", "status", "--broker", broker)).stdout;
  assert.match(await status(), /^backups: +none$/m);

  const dir = await mkdtemp(join(tmpdir(), "shardstream-backups-"));
  t.after(() => rm(dir, { recursive: true }));
  const location = join(dir, "nightly");
  await writeFile(location, "a file is in the way");
  await assert.rejects(run("backup", location, "--broker", broker));
  await backups.filter({ hasText: /nightly Failing.*Last successNone.*Last failure.* ago/ }).waitFor();
  await rm(location);
  await run("backup", location, "--broker", broker);
  await backups.filter({ hasText: /nightly Last success.* ago.*Last failure.* ago/ }).waitFor();
  assert.match(await status(), /^backups: .*nightly: last success \S+, last failure /m);
  await screenshot(page, "overview-backups");
});

test("a stream states its reach, and that its size limit is deleting records", async (t) => {
  const server = await startDev(t, "--stream=orders:1");
  await fill(server, "orders", 256);
  const page = await server.open("#/streams/orders/settings");
  await page.getByText(/The oldest record is [\d.]+ s old\.$/).waitFor();
  await server.api("streams/orders/max-size", { maxBytes: 2 << 20 }, "PUT");
  for (let i = 0; i < 12; i++) await fill(server, "orders", 256);
  await page.getByText(/The oldest record is .* old\. The size limit is deleting older records\./).waitFor();
  const { stdout } = await run("stream", "describe", "orders", "--endpoint", server.endpoint);
  assert.match(stdout, /^oldest record: .*; the size limit deletes older records$/m);
  const [row] = (await server.api("usage")).streams;
  assert.equal(row.growthBytes, 0);
  await page.getByRole("link", { name: "Streams", exact: true }).click();
  await page.getByRole("row", { name: /^orders At size limit/ }).waitFor();
});

test("an application that a size limit threatens needs attention on each page", async (t) => {
  const broker = `127.0.0.1:${await freePorts(1)}`;
  const server = await startDev(t, "--stream=orders:1", "--grpc-listen", broker);
  await server.api("streams/orders/max-size", { maxBytes: 4 << 20 }, "PUT");
  await server.createLeaseTable("billing");
  const { Records } = await fill(server, "orders", 1);
  await checkpoint(server, "billing", 0, "", Records[0].SequenceNumber);
  for (let i = 0; i < 4; i++) await fill(server, "orders", 850);
  const page = await server.open("#/");
  const problems = page.getByRole("region", { name: "Needs attention" });
  await t.test("the home page", () =>
    problems.getByRole("link", { name: "billing of stream orders is about to lose records" }).click(),
  );
  await t.test("the consumer's page", async () => {
    await page.evaluate(() => location.assign("#/consumers?name=billing&kind=kcl&stream=orders"));
    await page.getByRole("region", { name: "Recent lag" }).waitFor();
    assert.doesNotMatch(await page.locator("main").innerText(), /expires in about 2\d h/);
    await page.getByRole("navigation").getByText("Attention").waitFor();
  });
  await t.test("the command", () =>
    assert.rejects(run("cluster", "status", "--consumers", "--broker", broker), {
      stdout: /billing.* is about to lose records/,
    }),
  );
});

test("the overview shows no growth that the brokers have not reported", async (t) => {
  const server = await startDev(t, "--stream=orders:1");
  const overview = JSON.stringify(await server.api("overview"));
  const json = JSON.parse(overview, (name, value) => (name === "growthBytes" ? undefined : value));
  const page = await server.open("#/");
  await page.route("**/api/overview", (route) => route.fulfill({ json }));
  await page.getByRole("link", { name: "Overview" }).click();
  await firstRow(page, "Streams", /^orders\s*0 B–/);
  assert.match(await page.locator(".stats").innerText(), /Growth\s+–/);
});
