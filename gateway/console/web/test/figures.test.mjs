// Each figure covers what its label says.

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { test } from "node:test";
import { putRecords, shardId } from "./clients.mjs";
import { slow, startDev, startWithCredentials, until } from "./harness.mjs";

const press = (page, name) => page.getByRole("button", { name, exact: true }).press("Enter");
const batch = (count, bytes, keyOf) =>
  Array.from({ length: count }, (_, i) => [keyOf(i), Buffer.alloc(bytes, i)]);
const uniform = (round) => (i) => `user-${(round * 7919 + i * 31) % 1000}`;
/** Key n has about 1/n of the first key's records. */
const zipf = (round) => (i) => `user-${Math.floor(1000 ** (((round * 100 + i) * 0.6180339887) % 1))}`;

/** Each producer returns the batches of one of 30 rounds. */
const producers = {
  steady: (round) => [batch(200, 1500, uniform(round))],
  bursty: (round) => [
    ...(round % 10 ? [] : [batch(500, 9000, () => "whale")]),
    batch(100, 100, uniform(round)),
  ],
  zipf: (round) => [batch(100, 2000, zipf(round)), batch(100, 2000, zipf(round + 30))],
};

/** Returns the share of the whole load that each of some shards has got. */
async function produce(server, stream, shards) {
  const amounts = new Map([...shards.map(shardId), "all"].map((id) => [id, { records: 0, bytes: 0 }]));
  for (let round = 0; round < 30; round++) {
    for (const records of producers[stream](round)) {
      const { Records } = await putRecords(server, stream, records);
      records.forEach(([key, data], i) => {
        for (const amount of [amounts.get(Records[i].ShardId), amounts.get("all")]) {
          amount.records++;
          amount.bytes += key.length + data.length;
        }
      });
    }
  }
  const loadOf = ({ records, bytes }) => Math.max(records / 1000, bytes / 2 ** 20);
  return shards.map((shard) => loadOf(amounts.get(shardId(shard))) / loadOf(amounts.get("all")));
}

test("the dialog predicts a split within 10 points", async (t) => {
  const server = await startDev(t, ...Object.keys(producers).map((name) => `--stream=${name}:1`));
  const page = await server.open("#/", { expectedStatuses: [429] });
  for (const stream of Object.keys(producers)) {
    await t.test(stream, stream === "bursty" ? {} : slow, async (t) => {
      await until(async () => (await server.api(`streams/${stream}/load`)).atMs);
      await produce(server, stream, [0]);
      const { nowMs } = await server.api("session");
      await until(async () => (await server.api(`streams/${stream}/load`)).atMs > nowMs);
      await page.evaluate((hash) => location.assign(hash), `#/streams/${stream}/map`);
      await page.getByRole("heading", { name: stream, exact: true }).waitFor();
      await press(page, "Split…");
      const preview = page.locator(".map-preview", { hasText: /Upper child · / });
      const [parent, ...children] = (await preview.innerText())
        .match(/[\d.,]+(?=%)/g)
        .map((n) => Number(n.replace(",", "")));
      const notice = await page.getByRole("dialog").innerText();
      await press(page, "Split shard");
      await until(async () => (await server.api(`streams/${stream}`)).shards[0].closedMs);
      const results = await produce(server, stream, [1, 2]);
      const points = (shares) => shares.map((share) => Math.round(100 * share)).join(" and ");
      const predicted = children.map((child) => child / parent);
      t.diagnostic(`${stream}: predicted ${points(predicted)} % of the load, got ${points(results)} %`);
      results.forEach((result, i) => assert.ok(Math.abs(result - predicted[i]) <= 0.1));
      assert.equal(/One key dominates.*whale/s.test(notice), stream === "bursty");
    });
  }
});

test("a sample of keys leaves a tenant's consumers their read quota", async (t) => {
  const server = await startWithCredentials(
    t,
    {
      tenants: [{ name: "shop", streams: ["orders"], quotas: { "read-bytes-per-second": "10KiB" } }],
      keys: [{ "access-key": "TEAM", tenant: "shop" }, { "access-key": "OWNER" }],
    },
    "--stream=orders:1",
  );
  const records = batch(500, 9000, () => "whale");
  await putRecords(server, "orders", records);
  const readBytes = async () => (await server.as("OWNER").api("usage")).tenants[0].readBytes;
  await server.api("streams/orders/keys?shard=0");
  const charged = await until(readBytes);
  assert.ok(charged <= 10 << 10, `the sample has cost ${charged} bytes`);
  // A caller who shares the sample has read the keys too.
  await server.as("OWNER").api("streams/orders/keys?shard=0");
  await until(async () => (await readBytes()) > charged);
});

test("a chart's figure is the mean of the sentence", async (t) => {
  const server = await startDev(t, "--stream=orders:1");
  const page = await server.open("#/streams/orders/metrics");
  await page.getByText("got no records").waitFor();
  await putRecords(server, "orders", batch(500, 10, uniform(0)));
  const { nowMs } = await server.api("session");
  await page.waitForResponse(
    async (r) => r.url().includes("/traffic") && (await server.api("load")).atMs > nowMs + 3000,
  );
  const text = await page.locator("main", { hasText: "This stream receives" }).innerText();
  assert.equal(
    text.match(/Records written.*?Stored\s+([\d.,]+)\/s/s)[1],
    text.match(/receives ([\d.,]+) records/)[1],
  );
});

test("a merged shard is selected, and measured before it shows a load", async (t) => {
  const server = await startDev(t, "--stream=orders:2");
  const page = await server.open("#/streams/orders/map?shard=0");
  await page.getByText("No records have arrived").waitFor();
  // The page may learn of the shard before its load, so the old load stays for now.
  const json = await server.api("streams/orders/load");
  await page.route("**/orders/load", (route) => route.fulfill({ json }));
  await press(page, "Merge with shard 1…");
  await press(page, "Merge shards");
  await t.test("measuring", () => page.getByText("Measuring the load of 1 new shard").waitFor());
  await t.test("selected", () => page.getByRole("heading", { name: "Shard 2", exact: true }).waitFor());
  await page.unrouteAll({ behavior: "wait" });
  await putRecords(server, "orders", batch(500, 10, uniform(0)));
  await page.getByText(/Shard 2 is the busiest, at .* in the last [\d.]+ s/).waitFor();
});

test("a download says that listed records are gone, and saves no incomplete file by itself", async (t) => {
  const server = await startDev(t, "--stream=orders:1");
  await putRecords(
    server,
    "orders",
    batch(10, 10, () => "old"),
  );
  const beforeMs = (await server.api("session")).nowMs + 1;
  await until(async () => (await server.api("session")).nowMs > beforeMs + 1000);
  await putRecords(server, "orders", [["new", randomBytes(10)]]);
  const page = await server.open("#/streams/orders/search?text=");
  await page.getByText("Found 11 records.").waitFor();
  await until(() => server.api("streams/orders/trim", { beforeMs }).catch(() => false));
  await until(async () => (await server.api("stream-sizes?fresh")).streams.orders.records === 1);
  const files = [];
  page.on("download", (file) => files.push(file.suggestedFilename()));
  await press(page, "Download");
  await page.getByText("The stream has deleted 10 of the 11 listed records").waitFor();
  await Promise.all([page.waitForEvent("download"), press(page, "Save 1 record")]);
  assert.deepEqual(files, ["orders-incomplete.jsonl"]);
});
