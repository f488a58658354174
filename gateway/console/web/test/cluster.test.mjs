import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { putRecords } from "./clients.mjs";
import { screenshot, startGateway, startPlayground, until } from "./harness.mjs";

test("the cluster view shows a killed node, its remedy and the new leader", async (t) => {
  const server = await startPlayground(t);
  await server.kinesis("CreateStream", { StreamName: "orders", ShardCount: 6 });
  const page = await server.open("#/cluster");
  const navigation = page.getByRole("navigation", { name: "Main" });
  const findings = page.getByRole("region", { name: "Findings" }).getByRole("listitem");
  const leader = page.getByRole("row", { name: "orders / 0" }).getByRole("cell").nth(1);
  await page.getByText("The cluster is healthy: 6 shards on 3 nodes.").waitFor();
  await navigation.getByText("Healthy").waitFor();
  await page
    .getByRole("banner")
    .getByText(/^Cluster \w{8}$/)
    .waitFor();
  await page.getByRole("table", { name: "Gateways" }).getByText("Reaches all running brokers").waitFor();

  await page.getByLabel("Duration").selectOption("600000");
  const victim = await leader.innerText();
  await page.getByRole("button", { name: `Kill ${victim}` }).click();
  await page.getByRole("region", { name: "Injected faults" }).getByText(`${victim} is killed`).waitFor();
  await page.getByText(`${victim} is down. Puts and reads continue.`).waitFor();
  await findings
    .filter({ hasText: `Broker ${victim} at` })
    .getByText("start it")
    .waitFor();
  await leader.filter({ hasText: "node-", hasNotText: victim }).waitFor();
  await navigation.getByText("Warning").waitFor();
  await screenshot(page, "cluster");

  const [second, third] = ["node-1", "node-2", "node-3"].filter((node) => node !== victim);
  await server.kill(second);
  await findings.filter({ hasText: "no quorum" }).getByText("start 1 of").waitFor();
  await server.kill(third);
  await page.reload();
  await findings.filter({ hasText: "No broker responds" }).getByText("start the brokers").waitFor();
  await screenshot(page, "cluster-down");
});

async function createOrders(server, ShardCount) {
  await server.kinesis("CreateStream", { StreamName: "orders", ShardCount });
  await until(async () => (await server.api("streams")).streams[0]?.status === "ACTIVE");
}

test("views say that the cluster has no quorum", async (t) => {
  const server = await startPlayground(t);
  await createOrders(server, 3);
  await server.createLeaseTable("billing");
  const expectedStatuses = [500, 503];
  const consumers = await server.open("#/consumers", { expectedStatuses });
  const settings = await server.open("#/streams/orders/settings", { expectedStatuses });
  await settings.getByText("No tags").waitFor();
  await server.kill("node-2");
  await server.kill("node-3");
  for (const page of [consumers, settings]) {
    await page.locator(".notice", { hasText: "no quorum" }).first().waitFor();
    assert.doesNotMatch(await page.locator("main").innerText(), /transport:|desc =/);
  }
});

test("a tail shows each record once and in order through a failover", async (t) => {
  const server = await startPlayground(t);
  await createOrders(server, 1);
  const page = await server.open("#/streams/orders/tail");
  await page.getByText("Waiting for records").waitFor();
  const put = async (n) => (await putRecords(server, "orders", [["k", `n${n}`]])).FailedRecordCount === 0;
  for (let n = 0; n < 40; n++) {
    if (n === 20) {
      await page.getByText("Received 20 records.").waitFor();
      await server.kill((await server.api("streams/orders")).shards[0].leader);
    }
    await until(() => put(n).catch(() => false));
  }
  await page.getByRole("button", { name: "n39", exact: true }).first().waitFor();
  await page.getByText("Cannot read").waitFor({ state: "detached" });

  // A put whose response was lost can be stored twice, so the stream decides what the tail must show.
  const start = { StreamName: "orders", ShardId: "shardId-000000000000", ShardIteratorType: "TRIM_HORIZON" };
  const { Records } = await server.kinesis("GetRecords", await server.kinesis("GetShardIterator", start));
  await page.getByText(`Received ${Records.length} records.`).waitFor();
  const shown = await page.locator("tbody td:nth-child(4)").allTextContents();
  assert.deepEqual(
    shown.reverse(),
    Records.map(({ Data }) => atob(Data)),
  );
});

test("rates cover the puts of all gateways, also if they come in bursts", async (t) => {
  const first = await startPlayground(t);
  const second = await startGateway(t, first);
  await createOrders(first, 2);
  const page = await first.open("#/streams/orders/metrics");
  const burst = Array.from({ length: 250 }, (_, n) => [`user-${n}`, "x"]);
  const sent = []; // the times of the bursts
  const stop = new AbortController();
  const producer = (async () => {
    for (; !stop.signal.aborted; await pause(5000)) {
      await Promise.all([first, second].map((gateway) => putRecords(gateway, "orders", burst)));
      sent.push(Date.now());
    }
  })();
  try {
    await until(() => sent.length >= 7);
    const expected = (2 * burst.length * 1000 * (sent.length - 1)) / (sent.at(-1) - sent[0]);
    const isClose = (rate) => assert.ok(Math.abs(rate / expected - 1) < 0.35, `${rate}/s, not ${expected}/s`);
    const summary = page.locator(".lead");
    await until(async () => {
      isClose(Number((await summary.innerText()).match(/receives ([\d,]+) records\/s/)?.[1]));
      isClose((await second.api("load")).streams.orders?.writeRecords);
      return sent.length >= 8;
    });
    assert.match(await summary.innerText(), /in the last \d\d s/);
    await page.getByRole("link", { name: "Map", exact: true }).click();
    await page.getByText(/is the busiest, at [3-7](\.\d)?% .* last \d\d s/).waitFor();
  } finally {
    stop.abort();
    await producer;
  }
});
