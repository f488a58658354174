// A handler for Node.js. test/e2e/realclients/lambda_test.go describes what it must do.
import { existsSync, mkdirSync } from "node:fs";

export async function handler(event) {
  for (const { kinesis } of event.Records) {
    const data = Buffer.from(kinesis.data, "base64");
    if (data.toString() === "poison") {
      return { batchItemFailures: [{ itemIdentifier: kinesis.sequenceNumber }] };
    }
    if (data.toString() === "crash" && !existsSync(process.env.CRASHED)) {
      mkdirSync(process.env.CRASHED);
      process.exit(1);
    }
    process.stdout.write(`handled ${kinesis.partitionKey} ${data.toString("hex")}\n`);
  }
}
