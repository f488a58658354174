import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { test } from "node:test";
import { checkpoint, createChannel, putRecords } from "./clients.mjs";
import { screenshot, signIn, startDev, startWithKey, until } from "./harness.mjs";
import { queueWithDeadLetters } from "./queues.mjs";

const button = (scope, name) => scope.getByRole("button", { name, exact: true });

/** Opens a form and fills its fields, which are given by label. */
async function fill(page, title, fields = {}) {
  await button(page, title).press("Enter");
  const dialog = page.getByRole("dialog");
  for (const [label, value] of Object.entries(fields)) {
    if (value.choice) await dialog.getByLabel(label).selectOption(value.choice);
    else await dialog.getByLabel(label).fill(value);
  }
  return dialog;
}

const submit = (dialog) => dialog.locator("[type=submit]").press("Enter");

async function change(page, title, fields) {
  const dialog = await fill(page, title, fields);
  await submit(dialog);
  await dialog.waitFor({ state: "detached" });
}

test("forms create, change and delete a stream", async (t) => {
  const server = await startDev(t);
  const page = await server.open("#/", { expectedStatuses: [400, 404] });

  const dialog = await fill(page, "Create stream", { Name: '"${x}', Mode: { choice: "PROVISIONED" } });
  await dialog.getByText(String.raw`= "\"$\u007bx}"`).waitFor();
  await submit(dialog);
  await dialog.locator("input:user-invalid").waitFor();
  await dialog.getByLabel("Name").fill("orders");
  await dialog.getByLabel(/^Shards/).fill("0");
  await submit(dialog);
  await dialog.getByText("ValidationException").waitFor();
  await screenshot(page, "create-stream");
  await dialog.getByLabel(/^Shards/).fill("2");
  await submit(dialog);
  await page.getByRole("link", { name: "Settings" }).press("Enter");

  await page.getByText("24 hours. active").waitFor();
  await change(page, "Change retention", { Retention: "48" });
  await change(page, "Change shard count", { Shards: "4" });
  await page.getByText("4 open shards and keeps records for 48 hours. active").waitFor();
  await change(page, "Change mode", { Mode: { choice: "ON_DEMAND" } });
  await change(page, "Add tag", { Key: "team", Value: "payments" });
  await change(page, "Register consumer", { Name: "billing" });
  await change(page, "Create queue", { Name: "mail" });
  await page.getByText("mail active").waitFor();
  await change(page, "Change queue mail", { "Maximum deliveries": "" });
  await page.getByText("Maximum deliveries: no limit").waitFor();
  await screenshot(page, "settings");

  await change(page, "Remove tag team");
  await change(page, "Deregister consumer billing");
  await change(page, "Delete queue mail", { name: "mail" });
  for (const text of ["No tags", "No fan-out consumers", "No queues"]) await page.getByText(text).waitFor();

  await fill(page, "Delete stream orders", { name: "order" });
  assert.ok(await button(dialog, "Delete").isDisabled());
  await dialog.getByLabel("name").fill("orders");
  await submit(dialog);
  await page.getByText("Create your first stream").waitFor();
});

test("forms change a stream's encryption, compression, policy, record size and protection", async (t) => {
  const server = await startDev(t, "--stream", "orders:1");
  await server.kinesis("PutRecord", { StreamName: "orders", PartitionKey: "k", Data: "A".repeat(4000) });
  const page = await server.open("#/streams/orders/settings", { expectedStatuses: [400] });
  const describe = async () =>
    (await server.kinesis("DescribeStreamSummary", { StreamName: "orders" })).StreamDescriptionSummary;
  const ResourceARN = (await describe()).StreamARN;
  const isActive = (text) =>
    page
      .getByText(new RegExp(`hours\\. Active.*${text}`))
      .last()
      .waitFor();

  await page.getByText(/Fast, by default.* about [\d.]+ times smaller/).waitFor();
  await change(page, "Change record size", { Largest: "2048" });
  await isActive("2 MiB");
  await change(page, "Start encryption");
  await isActive("with the key alias/aws/kinesis");
  const { MaxRecordSizeInKiB, EncryptionType } = await describe();
  assert.deepEqual([MaxRecordSizeInKiB, EncryptionType], [2048, "KMS"]);
  await page.getByText("Off, by default.").waitFor();
  await change(page, "Change compression", { Method: { choice: "small" } });
  await page.getByText("stored sizes leak information").waitFor();

  await change(page, "Add policy");
  const { Policy } = await server.kinesis("GetResourcePolicy", { ResourceARN });
  const dialog = await fill(page, "Change policy", { Policy: Policy.replace("Allow", "Permit") });
  await submit(dialog);
  await dialog.getByRole("alert").getByText("Permit").waitFor();
  await dialog.getByRole("textbox").fill(Policy.replace("analyst", "<b>${x}"));
  await dialog.getByText(String.raw`user/<b>$\u007bx}`).waitFor();
  await submit(dialog);
  await page.getByRole("region", { name: "Resource policy" }).getByText("no effect").waitFor();
  await dialog.waitFor({ state: "detached" });
  await page.getByText("user/<b>${x}").waitFor();

  await change(page, "Protect from deletion");
  await page.getByText("Nobody can delete this stream").waitFor();
  await assert.rejects(server.kinesis("DeleteStream", { StreamName: "orders" }), /protected/);
  await screenshot(page, "settings-secured");

  await change(page, "Remove protection");
  await button(page, "Delete stream orders").waitFor();
  await change(page, "Remove policy");
  await page.getByText("No policy.").waitFor();
  await change(page, "Stop encryption");
  await isActive("Off. Brokers store");
});

test("the console warns of a condition that gateways can't evaluate", async (t) => {
  const server = await startWithKey(t, {}, "--stream=orders");
  const page = await server.open("#/streams/orders/settings", { expectedStatuses: [400, 401, 403] });
  await signIn(page);
  const warning = page.locator(".notice", { hasText: "may not do what it should" });
  const policy = (Effect, Condition) => ({
    Policy: JSON.stringify({ Statement: { Effect, Principal: "*", Action: "*", Resource: "*", Condition } }),
  });

  await change(page, "Add policy", policy("Allow", { StringEquals: { "<b>aws:SourceVpc</b>": "vpc-1" } }));
  await warning.getByText(/:stream\/orders$/).waitFor();
  await warning.getByText('"<b>aws:SourceVpc</b>" is not supported, so the statement never allows').waitFor();
  assert.equal(await warning.locator("b").count(), 0);
  await screenshot(page, "policy-warning");

  await change(page, "Change policy", policy("Allow", { Bool: { "aws:SecureTransport": "true" } }));
  await warning.waitFor({ state: "detached" });

  // This Deny also hides the stream and its settings from the operator.
  await change(page, "Change policy", policy("Deny", { IpAddress: { "aws:SourceIp": "10.0.0.0/33" } }));
  await page.reload();
  await page.getByText("lacks this permission").first().waitFor();
  await warning.getByText('"10.0.0.0/33" is not valid for IpAddress').waitFor();
  await page.evaluate(() => location.assign("#/"));
  await page.getByRole("heading", { name: "Streams", exact: true }).waitFor();
  await warning.getByText(/:stream\/orders$/).waitFor();
  await screenshot(page, "policy-warning-list");
});

test("the form that deletes a stream links to its channels and queues", async (t) => {
  const server = await startDev(t, "--stream", "photos:1", "--queues-on-provisioned");
  await queueWithDeadLetters(server, 0);
  await createChannel(server, "originals", "arn:aws:kinesis:us-east-1:000000000000:stream/photos");
  const page = await server.open("#/streams/photos/settings");
  for (const name of ["resize", "originals"]) {
    const dialog = await fill(page, "Delete stream photos");
    await dialog.getByText("Channel originalsQueue resize").waitFor();
    await screenshot(page, "delete-blocked");
    await dialog.getByRole("link", { name }).click();
    await page.getByRole("heading", { name }).waitFor();
    await page.goBack();
  }
});

test("a restricted key sees the settings and sizes that it may read", async (t) => {
  const rights = { streams: ["orders"], actions: ["DescribeStreamSummary"] };
  const server = await startWithKey(t, rights, "--stream=orders");
  const page = await server.open("#/streams/orders/settings", { expectedStatuses: [401, 403] });
  await signIn(page);
  await page.getByText("0 records, 0 B").waitFor();
  await page.getByRole("region", { name: "Resource policy" }).getByText("lacks this permission").waitFor();
  const dialog = await fill(page, "Start encryption");
  await submit(dialog);
  await dialog.getByText("lacks this permission").waitFor();
  assert.equal(await button(page, "Protect from deletion").count(), 0);
});

test("a key with full access protects a stream, and can't remove the protection", async (t) => {
  const server = await startWithKey(t, {}, "--stream=orders");
  const page = await server.open("#/streams/orders/settings", { expectedStatuses: [401] });
  await signIn(page);
  const dialog = await fill(page, "Protect from deletion");
  await dialog.getByText("Only an operator can.").waitFor();
  await submit(dialog);
  await page.getByText("until an operator removes the protection").waitFor();
  assert.equal(await page.getByRole("region", { name: "Deletion" }).getByRole("button").count(), 0);
});

test("a put shows its sequence number, and its command quotes hostile text", async (t) => {
  const server = await startDev(t, "--stream", "orders:1");
  const page = await server.open("#/streams/orders/settings", { expectedStatuses: [404] });
  const [key, data] = ["file:///it's", "'$(echo é)' `echo b` \\ %s\n"];
  const dialog = await fill(page, "Put a record", { "Partition key": key, Data: data });
  await button(dialog, "Put").dblclick({ delay: 100 }); // puts one record
  const receipt = await dialog.getByText("Stored in").textContent();
  await screenshot(page, "put-record");

  const start = { StreamName: "orders", ShardId: "shardId-000000000000", ShardIteratorType: "TRIM_HORIZON" };
  const [record] = (await server.kinesis("GetRecords", await server.kinesis("GetShardIterator", start)))
    .Records;
  assert.equal(receipt, `Stored in ${start.ShardId} with sequence number ${record.SequenceNumber}`);
  assert.equal(Buffer.from(record.Data, "base64").toString(), data);

  const script = `aws() { printf '%s\\n' "$@"; cat; }\n${await dialog.locator("pre").textContent()}`;
  const seen = execFileSync("sh", ["-c", script], { encoding: "utf8" });
  assert.ok(seen.endsWith(`--cli-input-json\n{"PartitionKey":"${key}"}\n${data}`), seen);

  await dialog.getByRole("link", { name: "See it in the live tail" }).click();
  await page.getByRole("cell", { name: key }).first().click();

  await page.evaluate(() => location.assign("#/streams/../metrics"));
  await page.getByText("This view cannot show this stream").waitFor();
});

/** Returns the backlog's figures that are not 0. */
async function backlog(server, QueueARN) {
  const response = await fetch(`${server.endpoint}/_shardstream/api/kinesis/DescribeQueue`, {
    method: "POST",
    headers: { "Shardstream-Backlog": "true" },
    body: JSON.stringify({ QueueARN }),
  });
  const { oldestAgeMs, ...counts } = (await response.json()).ShardstreamBacklog.total;
  return counts;
}

test("the dialog restores one or all dead letters, and releases the others", async (t) => {
  const server = await startDev(t, "--stream", "photos:1", "--queues-on-provisioned");
  const arn = await queueWithDeadLetters(server, 12);
  const page = await server.open("#/streams/photos/consumers");
  await page.getByRole("row", { name: "12 dead letters" }).getByRole("link").press("Enter");
  await button(page, "12 dead letters").press("Enter");
  await page.getByText("This queue has 12 dead letters").waitFor();
  assert.deepEqual(await backlog(server, arn), { inFlight: "1", deadVisible: "12" });

  await button(page, "Show dead letters").click();
  await button(page.getByRole("row").filter({ hasText: '"3.png"' }), "Restore").click();
  await page.getByText("This queue has 11 dead letters").waitFor();
  await screenshot(page, "dead-letters");
  await Promise.all([page.waitForResponse(/UpdateDeadLetter/), page.keyboard.press("Escape")]);
  await screenshot(page, "queue");
  assert.deepEqual(await backlog(server, arn), { visible: "1", inFlight: "1", deadVisible: "11" });

  await page.getByRole("link", { name: "Settings" }).press("Enter");
  await button(page.locator(".manage-settings"), "11 dead letters").press("Enter");
  await button(page, "Show dead letters").click();
  await button(page, "Restore all").click();
  await page.getByText("Restored 11 dead letters").waitFor();
  assert.deepEqual(await backlog(server, arn), { visible: "12", inFlight: "1" });
});

test("a restore is not green while another reader holds dead letters", async (t) => {
  const server = await startDev(t, "--stream", "photos:1", "--queues-on-provisioned");
  const QueueARN = await queueWithDeadLetters(server, 5);
  await server.kinesis("ReceiveDeadLetterQueueRecords", {
    QueueARN,
    Limit: 2,
    VisibilityTimeoutSeconds: 600,
  });
  const page = await server.open("#/queues/resize");
  await button(page, "5 dead letters").click();
  await button(page, "Restore all").click();
  await page.getByText("This queue has 2 dead letters", { exact: true }).waitFor();
  const outcome = page.getByRole("dialog").getByRole("status");
  assert.match(await outcome.innerText(), /Restored 3 dead letters.*2 dead letters.*another reader/s);
  assert.equal(await page.locator("dialog .tone-good").count(), 0);
});

test("a size limit shows what it deletes, and then qualifies the retention", async (t) => {
  const server = await startDev(t, "--stream", "orders:1");
  await server.createLeaseTable("billing");
  for (let i = 0; i < 16; i++) {
    const { Records } = await putRecords(server, "orders", [["k", randomBytes(512 << 10)]]);
    if (i === 0) await checkpoint(server, "billing", 0, "", Records[0].SequenceNumber);
  }
  const page = await server.open("#/streams/orders/settings");
  const dialog = await fill(page, "Change size limit", { "Size limit": "2", Unit: { choice: "MiB" } });
  await dialog.getByText(/deletes up to 1[23] of 16 records/).waitFor();
  await dialog.getByText(/billing loses 1[12] unfinished records/).waitFor();
  await dialog.getByText(/^shardstream stream retention .*--max-size 2MiB orders$/).waitFor();
  await screenshot(page, "size-limit");
  await submit(dialog);
  await page.getByText("keeps records for up to 24 hours, within a size limit of 2 MiB.").waitFor();
  assert.equal((await server.api("streams/orders")).maxBytes, 2 << 20);

  await page.getByRole("link", { name: "Streams", exact: true }).click();
  await page.getByRole("cell", { name: "24 h, at most 2 MiB" }).waitFor();
  await page.goBack();
  await change(page, "Change size limit", { "Size limit": "" });
  await page.getByText("keeps records for 24 hours.").waitFor();
});

test("a retention can be outside AWS's range, and a shorter one shows what it deletes", async (t) => {
  const server = await startDev(t, "--stream", "orders:1");
  const page = await server.open("#/streams/orders/settings");
  await change(page, "Change retention", { Retention: "87600" });
  await page.getByText("keeps records for 87,600 hours. active").waitFor();

  const dialog = await fill(page, "Change retention", { Retention: "2" });
  await dialog.getByText("This deletes no record now.").waitFor();
  await dialog.getByText(/^shardstream stream retention .*orders 2h$/).waitFor();
  await submit(dialog);
  await page.getByText("keeps records for 2 hours. active").waitFor();
  assert.equal((await server.api("streams/orders")).retentionHours, 2);
});

test("a fenced stream is marked, and takes no put", async (t) => {
  const server = await startDev(t, "--stream", "orders:1");
  await server.api("streams/orders/fence", { fenced: true }, "PUT");
  const page = await server.open("#/");
  await page
    .getByRole("row", { name: /^orders Fenced/ })
    .getByRole("link", { name: "orders" })
    .click();
  await page.getByRole("link", { name: "Settings" }).click();
  await page.getByText("24 hours. Fenced").waitFor();
  const dialog = await fill(page, "Put a record");
  await dialog.getByText("The stream refuses puts").waitFor();
  assert.ok(await button(dialog, "Put").isDisabled());
});

test("a put waits for a stream that is still being created", async (t) => {
  const server = await startDev(t, "--transition-delay=10m");
  await server.kinesis("CreateStream", { StreamName: "orders", ShardCount: 1 });
  const page = await server.open("#/streams/orders/settings", { expectedStatuses: [400] });
  const dialog = await fill(page, "Put a record");
  await dialog.getByText("still being created").waitFor();
  assert.ok(await button(dialog, "Put").isDisabled());
});

test("the form that deletes a stream says whether the deletion is permanent", async (t) => {
  for (const [time, text] of [
    ["0s", "The deletion is permanent."],
    ["24h", "can undelete the stream for 24 h."],
  ]) {
    const server = await startDev(t, "--stream", "orders:1", `--keep-deleted=${time}`);
    const page = await server.open("#/streams/orders/settings");
    await (await fill(page, "Delete stream orders")).getByText(text).waitFor();
  }
});

test("adding a tag warns before it replaces a value", async (t) => {
  const server = await startDev(t, "--stream", "orders:1");
  await server.kinesis("AddTagsToStream", { StreamName: "orders", Tags: { team: "payments" } });
  const page = await server.open("#/streams/orders/settings");
  const dialog = await fill(page, "Add tag", { Key: "team" });
  await dialog.getByText("This replaces the tag's value “payments”.").waitFor();
  await dialog.getByLabel("Key").fill("constructor");
  await dialog.getByText("This replaces").waitFor({ state: "detached" });
});

test("a put whose response is lost may have been applied", async (t) => {
  const server = await startDev(t, "--stream", "orders:1");
  const page = await server.open("#/streams/orders/settings", { losesResponses: true });
  await page.route("**/PutRecord", (route) => route.fetch().then(() => route.abort()));
  const dialog = await fill(page, "Put a record", { "Partition key": "user-1" });
  await submit(dialog);
  await dialog.getByText("The change may have been applied").waitFor();
  await dialog.getByRole("link", { name: "live tail" }).click();
  await page.getByRole("cell", { name: "user-1" }).waitFor();
});

test("a page shows nothing green while the server is frozen", async (t) => {
  const server = await startDev(t, "--stream", "orders:1");
  const page = await server.open("#/cluster");
  await page.getByRole("navigation").getByText("Healthy").waitFor();
  const colorOfUp = () =>
    page
      .getByText("Up", { exact: true })
      .first()
      .evaluate((badge) => getComputedStyle(badge).color);
  const green = await colorOfUp();
  process.kill(server.pid, "SIGSTOP");
  try {
    // A call that has reached its timeout gives another text.
    await page.getByText("has not responded for 5 s").first().waitFor();
    await page.getByRole("navigation").getByText("Unknown").waitFor();
    assert.notEqual(await colorOfUp(), green);
  } finally {
    process.kill(server.pid, "SIGCONT");
  }
  await page.getByRole("navigation").getByText("Healthy").waitFor();
  await until(async () => (await colorOfUp()) === green);
});
