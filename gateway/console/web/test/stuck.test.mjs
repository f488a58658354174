import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { json } from "node:stream/consumers";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { runnerImport } from "vite";
import { screenshot, startDev } from "./harness.mjs";

const poison = "<img src=x onerror=alert(1)>";
const total = process.env.SHARDSTREAM_LONG ? 100_000 : 1000;
const poisonAt = total - 377;

test("the home page leads to a failing batch's records, and past its bad record", async (t) => {
  const handled = new Set();
  const handler = createServer(async (request, response) => {
    const batch = (await json(request)).Records.map(({ kinesis }) => atob(kinesis.data));
    if (batch.includes(poison)) response.statusCode = 500;
    else batch.forEach((data) => handled.add(data));
    response.end();
  });
  await once(handler.listen(0, "127.0.0.1"), "listening");
  t.after(() => handler.close());
  const server = await startDev(
    t,
    "--stream=orders:1",
    `--function=charge=http+http://127.0.0.1:${handler.address().port}`,
  );
  const record = (i) => ({
    PartitionKey: `user-${i % 7}`,
    Data: btoa(i === poisonAt ? poison : `{"order":${i}}`),
  });
  for (let first = 0; first < total; first += 500) {
    const Records = Array.from({ length: 500 }, (_, i) => record(first + i));
    await server.kinesis("PutRecords", { StreamName: "orders", Records });
  }
  const mapping = {
    EventSourceArn: "arn:aws:kinesis:us-east-1:000000000000:stream/orders",
    FunctionName: "charge",
    StartingPosition: "TRIM_HORIZON",
    BatchSize: 40,
  };
  await fetch(`${server.endpoint}/2015-03-31/event-source-mappings`, {
    method: "POST",
    body: JSON.stringify(mapping),
  });

  const page = await server.open("#/");
  const click = (name) => page.getByRole("button", { name, exact: true }).click();
  const problem = page.getByRole("link", { name: "charge of stream orders is failing on 1 shard" });
  await problem.waitFor();
  await page.getByRole("navigation").getByText("Attention").waitFor();
  await screenshot(page, "stuck-home");
  await problem.click();
  await page.getByRole("region").first().getByRole("heading", { name: "Last error" }).waitFor();
  await click("Show records");
  const batch = page.getByRole("region", { name: "Failing batch in shard 0" });
  await batch.getByText(poison).waitFor();
  assert.equal(await batch.getByText(/^user-\d$/).count(), 40);
  await page.getByText(/It is not catching up.* expires in about 24 h/).waitFor();

  await click("Isolate the bad record");
  await page.getByText("Bisection is on.").waitFor();
  await batch.getByText("keeps retrying 1 record.").waitFor();
  await click("Show records");
  await batch.getByText(poison).waitFor();
  await screenshot(page, "stuck-batch");
  await click("Skip…");
  await screenshot(page, "stuck-skip");
  await click("Skip 1 record");
  await page.getByText("The mapping has skipped the batch.").waitFor();
  await click("Done");
  await page.getByText("There is no lag.").waitFor();
  assert.equal(handled.size, total - 1);
  await page.getByText("charge has caught up.").waitFor();
});

test("the home page lists filling disks, failed backups and lagging mirrors, but no other notes", async (t) => {
  const server = await startDev(t, "--stream=orders:1");
  const page = await server.open("#/");
  const findings = [
    { severity: "note", what: "a disk is filling up", attention: "disk" },
    { severity: "note", what: "the last backup has failed", attention: "backup" },
    { severity: "note", what: "a rebalance is running" },
  ];
  const mirrors = [
    {
      stream: "copy",
      troubles: [{ reason: "behind", level: "warning", attention: true, what: "is 5m behind" }],
    },
  ];
  await page.route("**/api/cluster", (route) => route.fulfill({ json: { healthy: true, findings } }));
  await page.route("**/api/mirrors", (route) => route.fulfill({ json: { mirrors } }));
  await page.reload();
  const links = page.getByRole("region", { name: "Needs attention" }).getByRole("link");
  await links.getByText("A disk is filling up").waitFor();
  await links.getByText("copy is 5m behind").waitFor();
  assert.equal(await links.count(), 3);
});

test("a trend tells progress from a stall and from a sawtooth", async () => {
  const { trendOf } = (
    await runnerImport(fileURLToPath(new URL("../src/consumers/trend.ts", import.meta.url)))
  ).module;
  const trend = (records, seconds) =>
    trendOf(
      records.map((n, i) => ({ atMs: i * 10_000, records: n, seconds: seconds[i] })),
      5,
    );
  assert.deepEqual(trend([400, 300, 200, 100], [90, 70, 50, 30]), { state: "catching up", leftMs: 10_000 });
  assert.equal(trend([400, 300, 200, 100], [60, 70, 80, 90]).state, "catching up"); // a bulk load
  assert.equal(trend([400, 300, 100, 100], [60, 70, 80, 90]).state, "stalled"); // only other shards moved
  assert.equal(trend([100, 200, 300, 400], [60, 62, 64, 66]).state, "falling behind");
  assert.equal(trend([10, 500, 10, 500], [1, 11, 1, 11]).state, "steady");
  assert.equal(trend([10], [60]).state, "measuring");
});
