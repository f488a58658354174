// Makes the calls of producers, of a KCL application and of a fan-out consumer.

import { createHash } from "node:crypto";
import { connect } from "node:http2";

export const shardId = (shard) => `shardId-${String(shard).padStart(12, "0")}`;

/** Returns a KPL aggregate of short texts with one key. */
export function aggregate(key, ...texts) {
  const field = (tag, value) => tag + String.fromCharCode(value.length) + value;
  const parts = texts.map((text) => field("\x1a", "\x08\x00" + field("\x1a", text)));
  const message = Buffer.from(field("\x0a", key) + parts.join(""));
  return Buffer.concat([Buffer.from("f3899ac2", "hex"), message, createHash("md5").update(message).digest()]);
}

/** Puts pairs of a key and data. */
export function putRecords(server, StreamName, records) {
  const Records = records.map(([PartitionKey, data]) => ({
    PartitionKey,
    Data: Buffer.from(data).toString("base64"),
  }));
  return server.kinesis("PutRecords", { StreamName, Records });
}

/** Creates a channel that delivers a stream to a bucket in the data directory of `shardstream dev`. */
export function createChannel(server, ChannelName, StreamARN) {
  const account = StreamARN.split(":")[4];
  const bucket = { BucketARN: "arn:aws:s3:::lake", ExpectedBucketOwner: account, CompressionType: "NONE" };
  return server.kinesis("CreateChannel", {
    ChannelName,
    ServiceExecutionRoleARN: `arn:aws:iam::${account}:role/shardstream`,
    StreamConfigurationList: [{ StreamARN, RecordConfiguration: { RecordFormatType: "JSON" } }],
    S3DestinationConfiguration: { DataFreshnessInSeconds: 1, StorageConfiguration: bucket },
  });
}

export function checkpoint(server, TableName, shard, owner, sequenceNumber) {
  const Item = {
    leaseKey: { S: shardId(shard) },
    leaseOwner: { S: owner },
    leaseCounter: { N: String(Date.now()) },
    checkpoint: { S: sequenceNumber },
  };
  return server.dynamodb("PutItem", { TableName, Item });
}

/** Subscribes to a shard until the returned connection is destroyed. */
export function subscribe(server, ConsumerARN, shard) {
  const connection = connect(server.endpoint).on("error", () => {});
  connection
    .request({
      ":method": "POST",
      "x-amz-target": "Kinesis_20131202.SubscribeToShard",
      "content-type": "application/x-amz-json-1.1",
    })
    .on("error", () => {})
    .resume()
    .end(
      JSON.stringify({ ConsumerARN, ShardId: shardId(shard), StartingPosition: { Type: "TRIM_HORIZON" } }),
    );
  return connection;
}
