import assert from "node:assert/strict";
import { test } from "node:test";
import { screenshot, startDev } from "./harness.mjs";

test("the map finds a key's shard through a split and a merge", async (t) => {
  const server = await startDev(t, "--stream", "orders:3");
  const page = await server.open("#/");
  const press = (name) => page.getByRole("button", { name, exact: true }).press("Enter");
  const key = " Zoë-🦊";
  async function expectKeyIn(shard) {
    await page.getByText(`This key lands in shard ${shard}.`).waitFor();
    assert.equal(await put(), shard);
  }
  async function put() {
    const { ShardId } = await server.kinesis("PutRecord", {
      StreamName: "orders",
      PartitionKey: key,
      Data: "eA==",
    });
    return Number(ShardId.slice(-12));
  }

  await page.getByRole("link", { name: "orders", exact: true }).click();
  await page.getByRole("link", { name: "Map", exact: true }).click();
  await page.getByLabel("Find a partition key").fill(key);
  const parent = await put();
  await expectKeyIn(parent);
  await page.getByRole("heading", { name: `Shard ${parent}`, exact: true }).waitFor();

  // The key's hash becomes the upper child's first hash key, so any rounding fails the test.
  await press("Split…");
  await press("Split at your key");
  const upper = page.getByRole("group", { name: "Upper child" });
  await upper.getByText("Your key lands here").waitFor();
  const preview = await upper.locator("code").textContent();
  await screenshot(page, "map-split");
  await press("Split shard");
  await expectKeyIn(4);
  const { Shards } = await server.kinesis("ListShards", { StreamName: "orders" });
  const { StartingHashKey, EndingHashKey } = Shards[4].HashKeyRange;
  assert.deepEqual(preview.match(/\d+/g), [StartingHashKey, EndingHashKey]);

  await press("Merge with shard 3…");
  await press("Merge shards");
  await expectKeyIn(5);
  await page.getByRole("heading", { name: "Shard 5", exact: true }).waitFor();

  for (const ancestor of [3, parent]) {
    await page.getByRole("slider", { name: "Selected shard" }).press("ArrowUp");
    await page.getByRole("heading", { name: `Shard ${ancestor}`, exact: true }).waitFor();
  }
  await screenshot(page, "map");
});

test("the map names a hot key, and a split's preview follows the sample", async (t) => {
  const server = await startDev(t, "--stream", "orders:1");
  // The hashes of "a" and "c" lie at 5% and 29% of the hash space.
  const Records = [..."aaaac".repeat(5)].map((PartitionKey) => ({ PartitionKey, Data: "eA==" }));
  const page = await server.open("#/", { expectedStatuses: [403] });
  // A sample covers only recent records, so each gets its own, however slow the page is.
  await page.route(/keys\?shard/, async (route) => {
    await server.kinesis("PutRecords", { StreamName: "orders", Records });
    await route.continue();
  });
  const load = { shards: [0], writeRecords: [900], writeBytes: [0], totalReadBytes: [0], throttled: [0] };
  await page.route("**/orders/load", (route) => route.fulfill({ json: { ...load, atMs: 1, unknown: [] } }));
  const press = (name) => page.getByRole("button", { name, exact: true }).press("Enter");
  const expectLoads = (lower, upper) =>
    page.getByText(`Lower child · ${lower}%Upper child · ${upper}%`).waitFor();

  await page.getByRole("link", { name: "orders", exact: true }).click();
  await page.getByRole("link", { name: "Map", exact: true }).click();
  await page.getByRole("row", { name: "a 80% 80%" }).waitFor();
  await press("Split…");
  await page.getByText("One key dominates").waitFor();
  await expectLoads(90, 0);
  await press("Balance the load");
  await expectLoads(72, 18);
  await press("Cancel");

  await page.route(/keys\?shard/, (route) => route.fulfill({ status: 403, json: {} }));
  await press("Split…");
  await page.getByText("The children's load cannot be predicted").waitFor();
  await page.getByText("Lower childUpper child").waitFor();
});

test("without enforced limits, the bars scale to the busiest shard", async (t) => {
  const server = await startDev(t, "--stream", "orders:2");
  const page = await server.open("#/");
  const none = [0, 0];
  const json = {
    atMs: 1,
    shards: [0, 1],
    unknown: [],
    writeRecords: [50, 5],
    writeBytes: none,
    totalReadBytes: none,
    throttled: none,
  };
  await page.route("**/orders/load", (route) => route.fulfill({ json }));
  await page.evaluate(() => location.assign("#/streams/orders/map"));
  const heightOf = async (i) => Math.round(await page.locator(".map-bar").nth(i).getAttribute("height"));
  assert.deepEqual([await heightOf(0), await heightOf(1)], [124, 12]);
  await screenshot(page, "map-scaled");
});
