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
  await page.getByLabel("Find a partition key").fill(key);
  const parent = await put();
  await expectKeyIn(parent);
  await page.getByRole("heading", { name: `Shard ${parent}` }).waitFor();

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
  await page.getByRole("heading", { name: "Shard 5" }).waitFor();

  for (const ancestor of [3, parent]) {
    await page.getByRole("slider", { name: "Selected shard" }).press("ArrowUp");
    await page.getByRole("heading", { name: `Shard ${ancestor}` }).waitFor();
  }
  await screenshot(page, "map");
});
