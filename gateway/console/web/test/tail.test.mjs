import assert from "node:assert/strict";
import { test } from "node:test";
import { gzipSync } from "node:zlib";
import { aggregate, putRecords } from "./clients.mjs";
import { screenshot, startDev } from "./harness.mjs";

const hostile = "<img src=x onerror=alert(1)>";

const orders = (from, length) =>
  Array.from({ length }, (_, i) => from + i).map((n) => [
    `user-${n % 4}`,
    JSON.stringify({ n, items: [{ price: 2 * n }] }),
  ]);

test("the tail follows a split, filters records and replays them", async (t) => {
  const server = await startDev(t, "--stream", "orders:1");
  const put = (records) => putRecords(server, "orders", records);
  await put(orders(0, 4));
  const page = await server.open("#/streams/orders/tail");
  const click = (name) => page.getByRole("button", { name, exact: true }).click();
  const column = (n) => page.locator(`tbody td:nth-child(${n})`).allTextContents();
  await page.getByText("Received 4 records.").waitFor();

  await click("Pause");
  await put(orders(4, 4));
  await server.kinesis("SplitShard", {
    StreamName: "orders",
    ShardToSplit: "shardId-000000000000",
    NewStartingHashKey: String(2n ** 127n),
  });
  await put(orders(8, 8));
  assert.equal((await column(4)).length, 4);
  await click("Resume");
  await page.getByText("Received 16 records.").waitFor();
  assert.deepEqual(new Set(await column(2)), new Set(["0", "1", "2"]));
  const numbers = (await column(4)).map((text) => JSON.parse(text).n).reverse();
  for (const key of [0, 1, 2, 3]) {
    assert.deepEqual(
      numbers.filter((n) => n % 4 === key),
      [key, key + 4, key + 8, key + 12],
    );
  }

  await put([
    ["outer", aggregate("inner", "first", '{"id":9007199254740993,"rate":1.123456789012345678}')],
    [hostile, hostile],
    ["large", "x".repeat(100_000)],
  ]);
  await page.getByText("Received 20 records.").waitFor();
  assert.equal(await page.getByText(hostile).count(), 2);
  await screenshot(page, "tail");
  for (const [label, text, count] of [
    ["Partition key", "inner", 2],
    ["Partition key", "user-*", 16],
    ["Data contains", "ONERROR", 1],
    ["JSON path", "$.items[*].price >= 8", 12],
    ["JSON path", "items[0]", 16],
    ["JSON path", "id = 9007199254740993", 1],
    ["JSON path", "id = 9007199254740992", 0],
    ["JSON path", "id > 9007199254740992", 1],
    ["JSON path", "rate > 1", 1],
    ["JSON path", "n = 3.0", 1],
  ]) {
    await page.getByLabel(label).fill(text);
    await page.getByText(new RegExp(`Found ${count} among the 20 .* 1 truncated`)).waitFor();
    assert.equal((await column(4)).length, count);
    await page.getByLabel(label).clear();
  }

  await click("JSON");
  await page.getByText('"rate": 1.123456789012345678').waitFor();
  await click("Hex");
  await page.getByText("KPL 1/2").click();
  await page.getByText("0000 66 69 72 73 74 first").first().waitFor();
  await screenshot(page, "tail-record");
  await page.keyboard.press("Escape");

  await click("Jump to a time");
  await click("Jump");
  await page.getByText("Received 20 records since").waitFor();
  await page.reload();
  await page.getByText("Received 20 records since").waitFor();

  // A later poll can bring an older record of another shard.
  const late = { shard: 9, sequence: "1", arrivalMs: 1, key: "late", size: 0 };
  await page.route(
    "**/tail",
    async (route) => route.fulfill({ json: { ...(await (await route.fetch()).json()), records: [late] } }),
    { times: 1 },
  );
  await page.getByText("Received 21 records since").waitFor();
  assert.equal((await column(3))[0], "late");

  await click("CLI command");
  await page.getByText(/^shardstream tail .* --from \S+Z orders$/).waitFor();
});

test("a filter counts the records that it can't look into", async (t) => {
  const server = await startDev(t, "--stream", "logs:1");
  const zipped = (size) => ["k", gzipSync("needle".padEnd(size))];
  await putRecords(server, "logs", [zipped(10), zipped(2 << 20), ["k", aggregate("k", "plain")]]);
  const page = await server.open("#/streams/logs/tail");
  await page.getByLabel("Data contains").fill("needle");
  await page.getByText(/Found 1 among the 3 .* can’t match 1 record/).waitFor();
  await page.getByLabel("Partition key").pressSequentially("k*");
  await page.getByLabel("JSON path").pressSequentially("a = 1");
  await page.getByRole("button", { name: "CLI command" }).click();
  await page.getByText("--key 'k*' --where 'a = 1' logs needle").waitFor();
});

test("the link of a put resumes a paused tail", async (t) => {
  const server = await startDev(t, "--stream", "orders:1");
  const page = await server.open("#/streams/orders/tail");
  await page.getByText("Waiting for records").waitFor();
  await page.getByRole("button", { name: "Pause" }).click();
  await page.getByRole("button", { name: "Put a record" }).click();
  await page.getByRole("dialog").getByLabel("Partition key").fill("user-1");
  await page.keyboard.press("Enter");
  await page.getByRole("link", { name: "See it in the live tail" }).click();
  await page.getByRole("cell", { name: "user-1" }).waitFor();
});

test("the tail of a stream that is being deleted says so", async (t) => {
  const server = await startDev(t, "--stream", "orders:1", "--transition-delay=10s");
  const page = await server.open("#/streams/orders/tail", { expectedStatuses: [404] });
  await page.getByText("Waiting for records").waitFor();
  await server.kinesis("DeleteStream", { StreamName: "orders" });
  await page.getByText("Stream orders is being deleted.").waitFor();
  assert.equal(await page.getByText("No leader is ready").count(), 0);
});

test("the key column fits wide characters", async (t) => {
  const server = await startDev(t, "--stream", "orders:1");
  const key = "注文番号東京都港区芝公園四";
  await putRecords(server, "orders", [[key, "x"]]);
  const page = await server.open("#/streams/orders/tail");
  const { width, fontSize } = await page.getByRole("cell", { name: key }).evaluate((cell) => ({
    width: cell.clientWidth,
    fontSize: parseFloat(getComputedStyle(cell.querySelector("code")).fontSize),
  }));
  // Each of these characters is 1 em wide, if the machine has a font for it.
  assert.ok(width > key.length * fontSize, `the column has ${width} px`);
});
