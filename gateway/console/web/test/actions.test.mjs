// An action names what the user saw, runs once, is checked before its preview, and leaves the focus in a useful place.

import assert from "node:assert/strict";
import { test } from "node:test";
import { checkpoint, createChannel, putRecords } from "./clients.mjs";
import { startDev, startWithKey, until } from "./harness.mjs";
import { queueWithDeadLetters } from "./queues.mjs";

const button = (scope, name) => scope.getByRole("button", { name, exact: true });
const press = (scope, name) => button(scope, name).press("Enter");
const arnOf = (stream) => `arn:aws:kinesis:us-east-1:000000000000:stream/${stream}`;
const countRecords = async (server) => (await server.api("stream-sizes?fresh")).streams.orders.records;
const keepsFocus = (page) => page.waitForFunction(() => document.activeElement !== document.body);

test("the forms of a protected stream refuse what deletes records, and offer to remove the protection", async (t) => {
  const server = await startDev(t, "--stream=orders:1");
  const page = await server.open("#/streams/orders/settings");
  await press(page, "Protect from deletion");
  await t.test("the explanation", () =>
    page.getByText("so do a trim, a shorter retention and a lower size limit").waitFor(),
  );
  await press(page, "Protect");
  await page.getByText("Nobody can delete this stream").waitFor();
  await press(page, "Change retention");
  const dialog = page.getByRole("dialog", { name: "Change retention" });
  await dialog.getByLabel("Retention").fill("12");
  await t.test("no Save", async () => {
    await dialog.getByText("A protected stream can't get a shorter retention.").waitFor();
    assert.ok(await button(dialog, "Save").isDisabled());
  });
  await press(dialog, "Remove protection");
  await press(page, "Remove");
  await dialog.getByText("This deletes no record now.").waitFor();
  assert.equal((await server.api("streams/orders")).retentionHours, 24);
  await press(dialog, "Save");
  await page.getByText("keeps records for 12 hours").waitFor();
});

/** Deletes a stream, creates it again, and waits until its page knows that. */
async function recreateOrders(server, page) {
  await server.kinesis("DeleteStream", { StreamName: "orders" });
  await until(() =>
    server.kinesis("CreateStream", { StreamName: "orders", ShardCount: 1 }).catch(() => false),
  );
  const { id } = await server.api("streams/orders");
  await page.waitForResponse(
    async (r) => r.url().includes("streams?stream=") && (await r.json()).streams[0]?.id === id,
  );
}

test("an open dialog spares a new stream of the same name", async (t) => {
  const server = await startDev(t, "--stream=orders:1");
  const page = await server.open("#/streams/orders/settings", { expectedStatuses: [400, 404] });
  await page.getByText("Size limit").waitFor();
  await press(page, "Delete stream orders");
  await page.getByLabel("Type the stream's name").fill("orders");
  await recreateOrders(server, page);
  await press(page, "Delete");
  await page.getByText("another stream now has its name").waitFor();
  assert.equal((await server.api("streams/orders")).status, "ACTIVE");
});

test("an open dialog puts no record into a new stream of the same name", async (t) => {
  const server = await startDev(t, "--stream=orders:1");
  const page = await server.open("#/streams/orders/settings", { expectedStatuses: [400, 404] });
  await page.getByText("Size limit").waitFor();
  await press(page, "Put a record");
  await page.getByLabel("Partition key").fill("k");
  await recreateOrders(server, page);
  await press(page, "Put");
  assert.match(await page.getByText(/Stored in|another stream now has its name/).innerText(), /another/);
  assert.equal(await countRecords(server), 0);
});

test("a second Enter puts no second record", async (t) => {
  const server = await startDev(t, "--stream=orders:1");
  const page = await server.open("#/streams/orders/consumers");
  let puts = 0;
  page.on("request", (request) => (puts += request.url().endsWith("PutRecord")));
  await press(page, "Put a record");
  const key = page.getByLabel("Partition key");
  await key.fill("k");
  await key.press("Enter");
  await page.getByText("Stored in").waitFor();
  await key.press("Enter");
  assert.deepEqual([await countRecords(server), puts], [1, 1]);
  await press(page, "Put again");
  await until(async () => (await countRecords(server)) === 2);
});

test("a double click does not stop a restore, and a stopped restore says so", async (t) => {
  const server = await startDev(t, "--stream=photos:1", "--queues-on-provisioned");
  await queueWithDeadLetters(server, 25);
  const page = await server.open("#/queues/resize");
  await press(page, "25 dead letters");
  await page.getByRole("dialog").getByText("This queue has 25 dead letters").waitFor();
  let gate = Promise.withResolvers();
  await page.route("**/ReceiveDeadLetterQueueRecords", (route) => gate.promise.then(() => route.continue()));
  await press(page, "Restore all");
  await press(page, "Stop");
  gate.resolve();
  await t.test("stopped", () => page.getByText("You stopped the restore.").waitFor());

  gate = Promise.withResolvers();
  await button(page, "Restore all").click();
  await button(page, "Stop").dispatchEvent("click", { detail: 2 });
  gate.resolve();
  await page.getByText("Restored 25 dead letters.").waitFor();
});

test("after a network cut, a restore gets its hidden dead letters back", async (t) => {
  const server = await startDev(t, "--stream=photos:1", "--queues-on-provisioned");
  await queueWithDeadLetters(server, 12);
  const page = await server.open("#/queues/resize", { losesResponses: true });
  await press(page, "12 dead letters");
  // The restore fails, and so does its release. The page's next release fails only after the user has started again.
  const lateRelease = Promise.withResolvers();
  const cut = [(route) => route.abort(), (route) => route.abort(), lateRelease.resolve];
  await page.route(/(Restore|Update)DeadLetter/, (route) =>
    cut.length ? cut.shift()(route) : route.continue(),
  );
  await press(page, "Restore all");
  await page.getByText("The gateway does not respond.").waitFor();
  await until(() => cut.length === 0);
  await press(page, "Restore all");
  await (await lateRelease.promise).abort();
  await button(page, "Restore all").waitFor();
  assert.match(await page.getByText(/^Restored \d+/).innerText(), /^Restored 12 dead letters/);
});

test("a rewind to 1970 works, also if it identifies the application's stream", async (t) => {
  const server = await startDev(t, "--stream=orders:1");
  await server.createLeaseTable("billing");
  await putRecords(server, "orders", [
    ["k", "1"],
    ["k", "2"],
  ]);
  await checkpoint(server, "billing", 0, "", "TRIM_HORIZON");
  const page = await server.open("#/consumers?name=billing&kind=kcl&stream=", { timezoneId: "UTC" });
  await press(page, "Rewind…");
  await page.getByRole("textbox", { name: "Stream" }).fill("orders");
  await t.test("1970", async () => {
    await page.getByLabel("Local time").fill("1970-01-01");
    await press(page, "Show the plan");
    await press(page, "Back");
  });
  await page.getByLabel("Continue at").selectOption("trim-horizon");
  await press(page, "Show the plan");
  await press(page, "Set 1 checkpoint");
  await press(page, "Done");
  await page.getByText("It is behind by 2 records").waitFor();
});

test("a search reaches the page of its address, and explains doubtful values", async (t) => {
  const server = await startDev(t, "--stream=orders:1");
  for (let first = 0; first < 10_500; first += 500)
    await putRecords(
      server,
      "orders",
      Array.from({ length: 500 }, (_, i) => ["k", `{"total":${first + i},"status":"paid"}`]),
    );
  const page = await server.open("#/streams/orders/search?text=&page=203");
  await t.test("page 203", () => page.getByText(/^10,101–10,150 of/).waitFor());
  for (const [json, hint] of [
    ["total > $499", "The value $499 counts as text."],
    ["status = “paid”", "Use straight quotes"],
  ]) {
    await page.evaluate(
      (hash) => location.assign(hash),
      `#/streams/orders/search?${new URLSearchParams({ json })}`,
    );
    await t.test(json, () => page.getByText(hint).waitFor());
  }
});

test("numbers are checked before their preview, and what gets a preview can be saved", async (t) => {
  const server = await startDev(t, "--stream=orders:1");
  await server.kinesis("IncreaseStreamRetentionPeriod", { StreamName: "orders", RetentionPeriodHours: 48 });
  const page = await server.open("#/streams/orders/settings");
  const dialog = page.getByRole("dialog");
  async function expectRefusal(text) {
    await dialog.getByRole("alert").getByText(text).waitFor();
    assert.ok(await button(dialog, "Save").isDisabled());
    assert.doesNotMatch(await dialog.innerText(), /this deletes/i);
  }
  await press(page, "Change retention");
  await dialog.getByLabel("Retention").fill("36.5");
  await t.test("36.5 h", () => expectRefusal("Enter a whole number from 1 to 876,000."));
  await press(page, "Cancel");
  await press(page, "Change size limit");
  await dialog.getByLabel("Size limit").fill("100");
  await dialog.getByLabel("Unit").selectOption("KiB");
  await t.test("100 KiB", () => expectRefusal("at least 1 MiB"));
  await dialog.getByLabel("Size limit").fill("1.5");
  await dialog.getByLabel("Unit").selectOption("GiB");
  await dialog.getByText("This deletes no record now.").waitFor();
  await press(dialog, "Save");
  await page.getByText("within a size limit of 1.5 GiB").waitFor();
});

test("a malformed access key gets an explanation", async (t) => {
  const server = await startWithKey(t, {});
  const page = await server.open("#/", { expectedStatuses: [401] });
  for (const key of ["a/b", "日本"]) {
    await page.reload();
    await page.getByLabel("Access key").fill(key);
    await page.getByLabel("Secret key").fill("s");
    await page.keyboard.press("Enter");
    const alert = await page.getByRole("alert").innerText();
    await t.test(key, () => assert.match(alert, /An access key has only letters/));
  }
});

test("a channel's page redelivers its dead letters", async (t) => {
  const server = await startDev(t, "--stream=orders:1");
  await createChannel(server, "raw", arnOf("orders"));
  await until(async () => (await server.api("consumers")).channels[0].status === "ACTIVE");
  await putRecords(server, "orders", [["k", "no JSON"]]);
  await until(async () => (await server.api("consumers")).channels[0].troubles);
  const page = await server.open("#/channels/raw");
  await t.test("the advice", () => page.getByText("choose Redeliver").waitFor());
  await press(page, "Redeliver the dead letters of raw");
  await press(page, "Redeliver");
  await page.getByText("0 delivered, 1 failed again").waitFor();
});

test("the focus stays in the page after Create, Split, Protect and Continue", async (t) => {
  const server = await startDev(t, "--stream=orders:1");
  await putRecords(server, "orders", Array(300).fill(["k", "x"]));
  const page = await server.open("#/");
  const visit = (tab) => page.evaluate((hash) => location.assign(hash), `#/streams/orders/${tab}`);
  await t.test("Create", async () => {
    await press(page, "Create stream");
    await page.getByLabel("Name").fill("new");
    await page.keyboard.press("Enter");
    await page.locator("h1:focus", { hasText: "new" }).waitFor();
  });
  await t.test("Continue", async () => {
    await visit("search?text=x");
    await press(page, "Continue");
    await page.getByText("The search is complete.").waitFor();
    await keepsFocus(page);
  });
  await t.test("Split", async () => {
    await visit("map?shard=0");
    await press(page, "Split…");
    await press(page, "Split shard");
    await page.getByRole("row", { name: "Shard 2" }).waitFor();
    await keepsFocus(page);
  });
  await t.test("Protect", async () => {
    await visit("settings");
    await press(page, "Protect from deletion");
    await press(page, "Protect");
    await page.getByText("Nobody can delete this stream").waitFor();
    await keepsFocus(page);
    await page.keyboard.press("Tab");
    await page.locator("button:focus", { hasText: "Remove protection" }).waitFor();
  });
});
