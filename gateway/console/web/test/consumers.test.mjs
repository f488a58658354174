import assert from "node:assert/strict";
import { test } from "node:test";
import { checkpoint, subscribe } from "./clients.mjs";
import { screenshot, startDev } from "./harness.mjs";

const owner = "<b>worker-1</b>";

/** Puts records into shard 0, and returns their sequence numbers. */
async function put(server, count) {
  const Records = Array(count).fill({ PartitionKey: "k", ExplicitHashKey: "0", Data: "eA==" });
  const answer = await server.kinesis("PutRecords", { StreamName: "orders", Records });
  return answer.Records.map((record) => record.SequenceNumber);
}

const cell = (page, row, name) =>
  page.getByRole("row", { name: row }).getByRole("cell", { name, exact: true });

test("consumers of each kind show their exact lag", async (t) => {
  const server = await startDev(t, "--stream", "orders:22", "--queues-on-provisioned");
  const { StreamARN } = (await server.kinesis("DescribeStreamSummary", { StreamName: "orders" }))
    .StreamDescriptionSummary;
  const { Consumer } = await server.kinesis("RegisterStreamConsumer", { StreamARN, ConsumerName: "search" });
  await server.kinesis("CreateQueue", { QueueName: "mailer", StreamConfigurationList: [{ StreamARN }] });
  await server.createLeaseTable("billing");
  await server.createLeaseTable("archive");
  const sequences = await put(server, 10);
  await checkpoint(server, "billing", 0, owner, sequences[2]);
  await checkpoint(server, "archive", 0, "", sequences[5]);

  await assert.rejects(server.api("consumers?stream=typo"), /does not exist/);

  const subscription = subscribe(server, Consumer.ConsumerARN, 0);
  const page = await server.open("#/streams/orders/consumers?name=search&kind=fan-out");
  await page.getByText("search has caught up.").waitFor();
  subscription.destroy();
  await page.getByRole("cell", { name: /^none renewed/ }).waitFor();
  const last = (await put(server, 5)).at(-1);

  await page.getByRole("link", { name: "Streams", exact: true }).click();
  await cell(page, /orders/, /^1?\d records, /).waitFor();
  await page.getByRole("navigation", { name: "Main" }).getByRole("link", { name: "Consumers" }).click();
  await cell(page, /billing.*KCL/, "12").waitFor();
  await cell(page, /search.*Fan-out/, "5").waitFor();
  await cell(page, /mailer.*Queue/, "15").waitFor();
  await page.getByText("archive has stopped: it has no workers.").waitFor();
  await screenshot(page, "consumers");

  await page.getByRole("link", { name: "billing" }).click();
  await cell(page, owner, "12").waitFor();
  await screenshot(page, "consumer");
  await checkpoint(server, "billing", 0, owner, last);
  await cell(page, owner, last).waitFor();
  await page.getByText("billing has caught up.").waitFor();
  await page.getByRole("button", { name: "Next" }).click();
  await page.getByRole("cell", { name: /^21 / }).waitFor();
});
