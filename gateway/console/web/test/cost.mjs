// Measures what each view costs the node and the browser. Two nodes have the same stream, consumers
// and puts, and only one of them has a console. The cost is the difference of their processor times.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { screenshot, startDev } from "./harness.mjs";

const shards = 2000;
const applications = 25; // with one lease per shard
const fanOutConsumers = 75;
const recordsPerSecond = 200;
const seconds = Number(process.env.SHARDSTREAM_SECONDS ?? 30);
const views = {
  streams: "#/",
  map: "#/streams/big/map",
  tail: "#/streams/big/tail",
  metrics: "#/streams/big/metrics",
  settings: "#/streams/big/settings",
  consumers: "#/consumers",
  consumer: "#/streams/big/consumers?name=app-0&kind=kcl",
  cluster: "#/cluster",
};

async function kinesis(server, operation, input) {
  const headers = {
    "X-Amz-Target": `Kinesis_20131202.${operation}`,
    "Content-Type": "application/x-amz-json-1.1",
  };
  const response = await fetch(server.endpoint, { method: "POST", headers, body: JSON.stringify(input) });
  assert.ok(response.ok, `${operation}: ${response.status}`);
  return response.json();
}

/** Puts one record into each of `count` shards. */
async function put(server, first, count) {
  const Records = Array.from({ length: count }, (_, i) => ({
    PartitionKey: `key-${first + i}`,
    ExplicitHashKey: String((BigInt(2 * ((first + i) % shards) + 1) << 127n) / BigInt(shards)),
    Data: btoa(JSON.stringify({ order: first + i, text: "x".repeat(200) })),
  }));
  return (await kinesis(server, "PutRecords", { StreamName: "big", Records })).Records;
}

async function startNode(t, ...flags) {
  const server = await startDev(t, "--stream", `big:${shards}`, ...flags);
  const StreamARN = "arn:aws:kinesis:us-east-1:000000000000:stream/big";
  for (let i = 0; i < fanOutConsumers; i++)
    await kinesis(server, "RegisterStreamConsumer", { StreamARN, ConsumerName: `fan-${i}` });
  const tables = Array.from({ length: applications }, (_, i) => `app-${i}`);
  for (const table of tables) await server.createLeaseTable(table);
  for (let first = 0; first < shards; first += 100) {
    const items = (await put(server, first, 100)).map((record) => ({
      leaseKey: { S: record.ShardId },
      leaseOwner: { S: `worker-${first / 100}` },
      checkpoint: { S: record.SequenceNumber },
    }));
    for (const TableName of tables) {
      const TransactItems = items.map((Item) => ({ Put: { TableName, Item } }));
      await server.dynamodb("TransactWriteItems", { TransactItems });
    }
  }
  return server;
}

/** Returns a node's processor time in hundredths of a second. */
function ticks(server) {
  const fields = readFileSync(`/proc/${server.pid}/stat`, "utf8").split(" ");
  return Number(fields[13]) + Number(fields[14]);
}

let next = 0;

/** Puts records for some seconds, and returns each node's load in percent of a core. */
async function load(nodes, duration) {
  const before = nodes.map(ticks);
  for (let i = 0; i < duration; i++, next += recordsPerSecond)
    await Promise.all([pause(1000), ...nodes.map((node) => put(node, next, recordsPerSecond))]);
  return nodes.map((node, i) => (ticks(node) - before[i]) / duration);
}

/** Runs in the page, and collects the durations of frames that take over 50 ms. */
function watchFrames() {
  window.longFrames = [];
  const note = (list) => window.longFrames.push(...list.getEntries().map((entry) => entry.duration));
  new PerformanceObserver(note).observe({ type: "long-animation-frame" });
}

/** Scrolls, and steps through the shards if the page has a map. */
async function use(page) {
  const map = page.locator(".map-chart");
  for (let i = 0; i < 40; i++) {
    if (await map.count()) await map.press("ArrowRight");
    await page.mouse.wheel(0, i < 20 ? 40 : -40);
    await pause(100);
  }
}

test("the cost of each view", async (t) => {
  const nodes = await Promise.all([startNode(t), startNode(t, "--console", "off")]);
  const row = (name, [on, off], frames = []) => {
    const percent = [on, off, on - off].map((value) => `${value.toFixed(1)} %`);
    console.log(`| ${[name, ...percent, frames.length, Math.round(Math.max(0, ...frames))].join(" | ")} |`);
  };
  await load(nodes, 15);
  console.log("| view | with console | without | difference | frames over 50 ms | longest, ms |");
  row("no page", await load(nodes, seconds));
  for (const [name, hash] of Object.entries(views)) {
    const page = await nodes[0].open(hash);
    await load(nodes, 3);
    await page.evaluate(watchFrames);
    const [loads] = await Promise.all([load(nodes, seconds), use(page)]);
    row(name, loads, await page.evaluate(() => window.longFrames));
    await screenshot(page, `large-${name}`);
    await page.close();
  }
});
