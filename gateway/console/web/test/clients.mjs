// Makes the calls of a KCL application and of a fan-out consumer.

import { connect } from "node:http2";

export const shardId = (shard) => `shardId-${String(shard).padStart(12, "0")}`;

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
