import { test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { screenshot, startDev } from "./harness.mjs";

/** Puts more than shard 1 takes, and reads that shard, until the signal aborts. */
async function overload(server, signal) {
  const StreamName = "orders";
  const record = { PartitionKey: "k", ExplicitHashKey: String(2n ** 128n - 1n), Data: btoa("x".repeat(200)) };
  const start = { StreamName, ShardId: "shardId-000000000001", ShardIteratorType: "LATEST" };
  let { ShardIterator } = await server.kinesis("GetShardIterator", start);
  const put = () => server.kinesis("PutRecords", { StreamName, Records: Array(400).fill(record) });
  while (!signal.aborted) {
    await Promise.all([put(), put(), put()]);
    ShardIterator = (await server.kinesis("GetRecords", { ShardIterator })).NextShardIterator;
    await pause(250); // a shard allows five reads per second
  }
}

test("the charts show a throttled shard, its readers and its idle neighbour", async (t) => {
  const server = await startDev(t, "--stream", "orders:2", "--shard-limits", "aws");
  const page = await server.open("#/streams/orders/metrics");
  const chart = (name) => page.getByRole("region", { name });
  const shows = (name, hasText) => chart(name).filter({ hasText }).waitFor();
  const stop = new AbortController();
  const load = overload(server, stop.signal);
  try {
    await page.getByText(/This stream receives .* and throttles .* Shard 1 is the busiest/).waitFor();
    await shows("Records written", /Stored [1-9].*AWS limit 2,000\/s/);
    await shows("Bytes read", /GetRecords [1-9]/);
    // A fast machine shows "<0.1 ms".
    await shows("Put latency", /Commit <?\d.*this gateway <?\d/);
    await shows("Get latency", /Log read <?\d.*this gateway <?\d/);
    await shows("Put-to-get time", /Mean <?\d/);
    await shows("Failed puts", /this gateway [1-9]/);
    await screenshot(page, "metrics");

    await page.getByRole("link", { name: "Shard 1" }).click();
    await shows("Records written", /AWS limit 1,000\/s/);
    await shows("Throttles", /Put records [1-9]/);
    await page.getByText("Measured from").waitFor();
    await page.getByRole("button", { name: "1 min" }).click();
    await chart("Throttles").getByRole("group").press("ArrowRight");
    await chart("Put latency").locator("time").waitFor();

    await page.getByRole("spinbutton", { name: "Shard" }).fill("0");
    await page.getByText("Shard 0 got no records in the last").waitFor();
  } finally {
    stop.abort();
    await load;
  }
});
