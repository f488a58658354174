// Calls the twelve operations of queues with the AWS SDK for JavaScript. ENDPOINT
// is the server's address; its stream "jobs" is empty.
import assert from "node:assert/strict";
import { Kinesis, ResourceNotFoundException } from "@aws-sdk/client-kinesis";

const kinesis = new Kinesis({ endpoint: process.env.ENDPOINT, region: "us-east-1" });
const Data = Uint8Array.from({ length: 256 }, (_, i) => i);
const { StreamARN } = (await kinesis.describeStreamSummary({ StreamName: "jobs" })).StreamDescriptionSummary;
const { QueueARN } = (await kinesis.createQueue({ QueueName: "q", StreamConfigurationList: [{ StreamARN }] })).QueueDescription;

async function receive(operation, count) {
  const { QueueRecords } = await kinesis[operation]({ QueueARN, WaitTimeSeconds: 20 });
  assert.deepEqual(QueueRecords.map((r) => [r.Data, r.PartitionKey, r.ReceiveCount]), [[Data, "k", count]]);
  const [record] = QueueRecords;
  for (const time of [record.ApproximateArrivalTimestamp, record.FirstReceiveTimestamp]) {
    assert.ok(Math.abs(Date.now() - time) < 3_600_000, `${time}`);
  }
  return record.ReceiptHandle;
}

async function settle(operation, handle, more) {
  const answer = await kinesis[operation]({ QueueARN, Entries: [handle, "bad"].map((h) => ({ ReceiptHandle: h, ...more })) });
  assert.deepEqual(answer.Successful, [{ ReceiptHandle: handle }]);
  assert.deepEqual(answer.Failed.map((f) => f.ErrorCode), ["InvalidArgumentException"]);
}

async function makeDeadLetter() {
  await kinesis.putRecord({ StreamARN, PartitionKey: "k", Data });
  await settle("updateQueueRecordsVisibility", await receive("receiveQueueRecords", 1), { VisibilityTimeoutSeconds: 0 });
  assert.deepEqual((await kinesis.receiveQueueRecords({ QueueARN, WaitTimeSeconds: 1 })).QueueRecords, []);
  return receive("receiveDeadLetterQueueRecords", 2);
}

const QueueAttributes = { VisibilityTimeoutSeconds: 600, DeadLetterConfiguration: { TargetType: "BUILT_IN", MaxReceiveCount: 1 } };
await kinesis.updateQueue({ QueueARN, QueueAttributes });
assert.deepEqual((await kinesis.describeQueue({ QueueARN })).QueueDescription.QueueAttributes, QueueAttributes);
assert.deepEqual((await kinesis.listQueues({})).QueueSummaries.map((q) => q.QueueARN), [QueueARN]);

await settle("updateDeadLetterQueueRecordsVisibility", await makeDeadLetter(), { VisibilityTimeoutSeconds: 0 });
await settle("restoreDeadLetterQueueRecords", await receive("receiveDeadLetterQueueRecords", 3));
await settle("acknowledgeQueueRecords", await receive("receiveQueueRecords", 1));
await settle("acknowledgeDeadLetterQueueRecords", await makeDeadLetter());

await kinesis.deleteQueue({ QueueARN });
await assert.rejects(kinesis.receiveQueueRecords({ QueueARN }), ResourceNotFoundException);
kinesis.destroy();
