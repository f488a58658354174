// Reads a stream with lifion-kinesis, by GetRecords. Its environment variables and
// its output are those of ../java/kcl/src/main/java/Worker.java. It exits when its
// standard input is closed.
const Kinesis = require("lifion-kinesis");

const { APPLICATION, DEFAULTS, DYNAMODB, ENDPOINT, STREAM } = process.env;
const say = (level) => (...args) => console.error(level, ...args);

const kinesis = new Kinesis({
  streamName: STREAM, endpoint: ENDPOINT, region: "us-east-1", consumerGroup: APPLICATION,
  dynamoDb: { endpoint: DYNAMODB, region: "us-east-1", tags: { owner: "tests" } },
  createStreamIfNeeded: false, shouldParseJson: false,
  ...(DEFAULTS ? {} : { initialPositionInStream: "TRIM_HORIZON", leaseAcquisitionInterval: 2000 }),
  logger: { debug: say("debug"), warn: say("warn"), error: say("error") },
});
kinesis.on("data", ({ records, shardId }) => {
  for (const { data, partitionKey, sequenceNumber } of records) {
    console.log(`record ${shardId} ${sequenceNumber} 0 ${partitionKey} ${data}`);
  }
});
kinesis.on("error", (error) => { console.error(error); process.exit(1); });
// This doesn't call stopConsumer, which fails once a shard has ended.
process.stdin.resume().on("end", () => process.exit(0));
kinesis.startConsumer().catch((error) => { console.error(error); process.exit(1); });
