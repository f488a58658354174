/** Creates a queue with this many dead letters, and one record in flight. It returns the queue's ARN. */
export async function queueWithDeadLetters(server, count) {
  const { StreamARN } = (await server.kinesis("DescribeStream", { StreamName: "photos" })).StreamDescription;
  const created = await server.kinesis("CreateQueue", {
    QueueName: "resize",
    StreamConfigurationList: [{ StreamARN }],
    QueueAttributes: { DeadLetterConfiguration: { TargetType: "BUILT_IN", MaxReceiveCount: 1 } },
  });
  let queue = created.QueueDescription;
  const { QueueARN } = queue;
  while (queue.QueueStatus === "CREATING") {
    queue = (await server.kinesis("DescribeQueue", { QueueARN })).QueueDescription;
  }
  for (let i = 0; i <= count; i++) {
    await server.kinesis("PutRecord", {
      StreamARN,
      PartitionKey: `user-${i}`,
      Data: btoa(`<img src="${i}.png">`),
    });
    await server.kinesis("ReceiveQueueRecords", { QueueARN, VisibilityTimeoutSeconds: i < count ? 0 : 3600 });
  }
  return QueueARN;
}
