import assert from "node:assert/strict";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { screenshot, startDev, until } from "./harness.mjs";

const markup = "<img src=x onerror=alert(1)>";
const cardOf = (page) => page.getByRole("region", { name: "Mirror", exact: true });

test("a mirror offers no writes, and shows that its source was replaced", async (t) => {
  const source = await startDev(t, "--stream", "origin:2");
  await source.createLeaseTable("billing");
  await source.kinesis("PutRecord", { StreamName: "origin", PartitionKey: "k", Data: "eA==" });
  const dir = await mkdtemp(join(tmpdir(), "shardstream-roles-"));
  t.after(() => rm(dir, { recursive: true }));
  const role = {
    arn: "arn:aws:iam::000000000000:role/site",
    "access-key": "AKID",
    "secret-key": "secret",
    region: "us-east-1",
    kinesis: { endpoint: source.endpoint, streams: ["origin"] },
  };
  await writeFile(join(dir, "roles.yaml"), JSON.stringify({ roles: [role] }), { mode: 0o600 });
  const server = await startDev(t, "--stream", "plain:1", "--delivery-roles", join(dir, "roles.yaml"));
  await server.api("streams/orders/mirror", { role: "site", source: "origin", leases: ["billing"] });

  const page = await server.open("#/");
  const card = cardOf(page);
  const go = (name) => page.getByRole("link", { name, exact: true }).click();
  const count = (name, within = page) => within.getByRole("button", { name }).count();
  await page.getByRole("row", { name: /^orders Mirror: copying, lag \d/ }).waitFor();
  assert.equal(await page.getByText("Mirror:").count(), 1);
  // The list knows only when the oldest record was copied, and the stream's page when it arrived at the source.
  await page.getByRole("row", { name: /^orders Mirror.* at least [\d.]+ (s|min)/ }).waitFor();
  const oldestMs = async (site, name) =>
    (await site.api(`stream-sizes?stream=${name}`)).streams[name].oldestMs;
  await until(async () => (await oldestMs(server, "orders")) === (await oldestMs(source, "origin")));
  await go("orders");
  await card.getByText("This stream copies origin with the role").waitFor();
  await card.getByRole("row", { name: /^billing .*s old 0$/ }).waitFor();
  assert.equal(await count("Put a record"), 0);
  await go("Map");
  await page.getByText("A mirror has the shards of its source.").waitFor();
  assert.equal(await count(/Split|Merge/), 0);
  await go("Settings");
  const capacity = page.getByRole("region", { name: "Capacity" });
  await capacity.getByText("A mirror follows its source").waitFor();
  await capacity.getByRole("button", { name: "Change size limit" }).waitFor();
  assert.equal(await count(/./, capacity), 1);
  await screenshot(page, "mirror");

  await source.kinesis("DeleteStream", { StreamName: "origin" });
  await card.getByText("Failing", { exact: true }).waitFor();
  await source.kinesis("CreateStream", { StreamName: "origin", ShardCount: 2 });
  await card.getByRole("alert").getByText("The mirror has stopped").waitFor();
  await go("Streams");
  await page.getByRole("row", { name: /^orders Mirror: broken/ }).waitFor();
  await page.getByRole("link", { name: "Cluster" }).click();
  await page.getByText("but mirrors need attention").waitFor();
  await page.getByText("Mirror orders has stopped").waitFor();
  await page.getByRole("combobox", { name: "Stream" }).selectOption("orders");
  await page.getByText("it accepts no test puts").waitFor();

  await go("Streams");
  await go("orders");
  await card.waitFor();
  for (let step = {}; !step.done;) {
    step = await server.api("streams/orders/mirror/promote", {
      force: true,
      acceptLoss: ["unfenced"],
      sinceMs: step.sinceMs,
    });
  }
  await card.waitFor({ state: "detached" });
  assert.equal(await count("Put a record"), 1);
});

test("a mirror shows its gaps and errors as text, and no figures while its status is unknown", async (t) => {
  const server = await startDev(t, "--stream", "orders:1");
  const page = await server.open("#/streams/orders/map", { expectedStatuses: [503] });
  const card = cardOf(page);
  const number = "4".repeat(56);
  const mirror = {
    stream: "orders",
    source: "arn:aws:kinesis:eu-west-1:111122223333:stream/orders",
    role: "arn:aws:iam::000000000000:role/site",
    state: "COPYING",
    gateway: "g",
    lagSeconds: 0.5,
    gaps: 1,
    lastGaps: [{ shard: "shardId-000000000007", after: number, atMs: 1 }],
    tables: [
      { name: "billing", ageSeconds: 9, scannedMs: 0, error: markup },
      { name: "audit", released: true },
    ],
    troubles: [
      {
        reason: "expired",
        level: "error",
        attention: true,
        what: `may lack ${markup}`,
        do: "raise the retention",
      },
    ],
  };
  let answer = { json: { mirrors: [mirror] } };
  await page.route("**/api/mirrors", (route) => route.fulfill(answer));
  await card.getByRole("row", { name: `shardId-000000000007 ${number} –` }).waitFor();
  await card.getByRole("row", { name: `billing Not copied yet ${markup}` }).waitFor();
  await card.getByRole("row", { name: "audit Released" }).waitFor();
  await card.getByRole("alert").getByText(`The mirror may lack ${markup}`).waitFor();
  await card.getByText("500 ms").waitFor();
  await screenshot(page, "mirror-gap");

  const readiness = {
    lagIsUnknown: true,
    shardRate: -1,
    standbys: [{ kind: "queue", name: "jobs", followedMs: 0, error: "the source has no queue of this name" }],
    lacks: [{ kind: "mapping", name: markup, fix: "shardstream mapping create" }],
    lacksUnknown: "the key may not see channels",
    coverage: { atMs: 1, count: 2, streams: ["bills"], fix: "shardstream mirror create --all" },
  };
  answer = { json: { mirrors: [{ ...mirror, ...readiness }] } };
  await card.getByRole("row", { name: "queue jobs None the source has no queue" }).waitFor();
  await card.getByRole("row", { name: `mapping ${markup} shardstream mapping create` }).waitFor();
  assert.match(await card.innerText(), /State\s+Starting\s+Lag\s+unknown[^]*No limit/);
  assert.match(await card.innerText(), /may not see channels[^]*2 streams without a mirror: bills and more/);
  for (const command of ["mapping create", "mirror create --all", "mirror promote orders"]) {
    await card
      .getByText(`shardstream ${command} --endpoint ${new URL(page.url()).origin}`)
      .first()
      .waitFor();
  }
  await screenshot(page, "mirror-readiness");

  for (const [problem, next] of [
    ["The gateway is busy.", { status: 503, json: { code: "Busy", message: "The gateway is busy." } }],
    ["the lease store is down", { json: { mirrors: [{ ...mirror, problem: "the lease store is down" }] } }],
  ]) {
    answer = next;
    await card.getByText(problem).waitFor();
    assert.match(await card.innerText(), /State\s+Unknown\s+Lag\s+–\s+Gaps\s+–/);
    assert.equal(await card.getByRole("row").count(), 0);
  }
  await page.getByRole("link", { name: "Streams", exact: true }).click();
  await page.getByRole("row", { name: /^orders Mirror: unknown Gap/ }).waitFor();
});
