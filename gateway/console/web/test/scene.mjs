// The streams, producers and consumers of a small shop, for screenshots.mjs.

import { randomInt } from "node:crypto";
import { setTimeout as pause } from "node:timers/promises";
import { checkpoint, shardId, subscribe } from "./clients.mjs";

const StreamName = "orders";
const pick = (...choices) => choices[randomInt(choices.length)];
let nextOrder = 48_000;

/** Puts JSON orders. A share of them has the hot key customer-42. */
export function putOrders(server, StreamName, length, hotShare = 0) {
  const Records = Array.from({ length }, () => {
    const order = {
      order: nextOrder++,
      status: pick("placed", "paid", "shipped"),
      city: pick("Lisbon", "Osaka", "Denver", "Nairobi"),
      items: [{ sku: pick("lamp", "kettle", "chair"), price: randomInt(500, 20_000) / 100 }],
    };
    const customer = Math.random() < hotShare ? 42 : randomInt(9000);
    return { PartitionKey: `customer-${customer}`, Data: btoa(JSON.stringify(order)) };
  });
  return server.kinesis("PutRecords", { StreamName, Records });
}

/** Starts the work at fixed intervals until the test ends. Injected faults may fail the work. */
export function repeat(t, intervalMs, work) {
  const timer = setInterval(() => work().catch(() => {}), intervalMs);
  t.signal.addEventListener("abort", () => clearInterval(timer));
}

/** Runs an operation, waits until its stream is active, and returns the stream's ARN. */
export async function change(server, operation, input) {
  await server.kinesis(operation, input);
  for (;;) {
    await pause(300);
    const answer = await server.kinesis("DescribeStreamSummary", { StreamName: input.StreamName });
    const { StreamStatus, StreamARN } = answer.StreamDescriptionSummary;
    if (StreamStatus === "ACTIVE") return StreamARN;
  }
}

async function reshard(server) {
  const split = (shard, percent) => [
    "SplitShard",
    { ShardToSplit: shardId(shard), NewStartingHashKey: String((2n ** 128n * percent) / 100n) },
  ];
  const merge = ["MergeShards", { ShardToMerge: shardId(0), AdjacentShardToMerge: shardId(6) }];
  for (const [operation, input] of [split(2, 66n), split(1, 34n), merge, split(4, 58n)]) {
    await pause(1000); // the map has one row per second
    await change(server, operation, { StreamName, ...input });
  }
}

/** Reads a shard as the application "billing", which is too slow for the hot shard. */
async function startWorker(t, server, shard) {
  const start = { StreamName, ShardId: shardId(shard), ShardIteratorType: "TRIM_HORIZON" };
  let { ShardIterator } = await server.kinesis("GetShardIterator", start);
  repeat(t, 1000, async () => {
    const answer = await server.kinesis("GetRecords", { ShardIterator, Limit: 650 });
    ShardIterator = answer.NextShardIterator;
    await checkpoint(
      server,
      "billing",
      shard,
      `worker-${(shard % 3) + 1}`,
      answer.Records.at(-1).SequenceNumber,
    );
  });
}

async function addDeadLetters(server, StreamARN) {
  const { QueueDescription } = await server.kinesis("CreateQueue", {
    QueueName: "send-receipt",
    StreamConfigurationList: [{ StreamARN }],
    QueueAttributes: { DeadLetterConfiguration: { TargetType: "BUILT_IN", MaxReceiveCount: 1 } },
  });
  const { QueueARN } = QueueDescription;
  do await pause(300);
  while ((await server.kinesis("DescribeQueue", { QueueARN })).QueueDescription.QueueStatus !== "ACTIVE");
  for (let i = 0; i < 5; i++) {
    await putOrders(server, "receipts", 1);
    await server.kinesis("ReceiveQueueRecords", { QueueARN, VisibilityTimeoutSeconds: 0 });
  }
  // A further receive turns the last record into a dead letter.
  await server.kinesis("ReceiveQueueRecords", { QueueARN, WaitTimeSeconds: 1 });
}

export async function startShop(t, server) {
  const create = (StreamName, settings) => change(server, "CreateStream", { StreamName, ...settings });
  const onDemand = { StreamModeDetails: { StreamMode: "ON_DEMAND" } };
  const [StreamARN, receipts] = await Promise.all([
    create("orders", { ShardCount: 4 }),
    create("receipts", { ...onDemand, Tags: { team: "checkout" } }),
    create("clicks", { ...onDemand, RecordDistributionStrategy: "AUTO" }),
    create("payments", { ShardCount: 2 }),
  ]);
  const { Consumer } = await server.kinesis("RegisterStreamConsumer", {
    StreamARN,
    ConsumerName: "search-index",
  });
  await Promise.all([reshard(server), addDeadLetters(server, receipts), server.createLeaseTable("billing")]);
  for (const { number, closedMs } of (await server.api("streams/orders")).shards) {
    if (closedMs) continue;
    await startWorker(t, server, number);
    subscribe(server, Consumer.ConsumerARN, number).unref();
  }
  repeat(t, 125, () => putOrders(server, "orders", 270 + 10 * Math.sin(Date.now() / 5000), 0.24));
  repeat(t, 500, () => putOrders(server, "clicks", randomInt(60, 90)));
  repeat(t, 500, () => putOrders(server, "payments", randomInt(2, 6)));
}
