// Tests the compiled library with the real program, and with the Kinesis client of AWS's SDK, which speaks HTTP/2.

import assert from "node:assert/strict";
import { execFileSync, spawn, spawnSync } from "node:child_process";
import dns from "node:dns";
import { once } from "node:events";
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { createServer as createHttpServer } from "node:http";
import { createRequire } from "node:module";
import { createServer } from "node:net";
import { networkInterfaces, tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { Kinesis } from "@aws-sdk/client-kinesis";
import { S3 } from "@aws-sdk/client-s3";
import { SQS } from "@aws-sdk/client-sqs";
import { binary, start } from "shardstream";

const record = { StreamName: "orders", PartitionKey: "a", Data: Buffer.from("hello") };

async function started(t, ...flags) {
  const node = await start({ flags });
  t.after(node.stop);
  return node;
}

function temporaryFolder(t) {
  const folder = mkdtempSync(join(tmpdir(), "npm-test-"));
  t.after(() => rmSync(folder, { recursive: true }));
  return folder;
}

function setEnv(t, variables) {
  const original = process.env;
  process.env = { ...original, ...variables };
  t.after(() => (process.env = original));
}

test("the example of docs/develop/testing.md passes", () => {
  const [, example] = /```js\n(.*?)```/s.exec(readFileSync("../../docs/develop/testing.md", "utf8"));
  const run = spawnSync(process.execPath, ["--input-type=module", "--test-reporter=tap"], { input: example });
  assert.match(String(run.stdout), /# pass 1\n# fail 0/, `${run.stdout}${run.stderr}`);
});

test("CommonJS gets the same functions", () => {
  assert.equal(createRequire(import.meta.url)("shardstream").start, start);
});

test("a client keeps working across faults and resets", async (t) => {
  const node = await started(t);
  const kinesis = new Kinesis({ ...node.clientConfig, maxAttempts: 1 });
  for (let round = 0; round < 2; round++) {
    await kinesis.createStream({ StreamName: "orders", ShardCount: 1 });
    const { ShardId } = await kinesis.putRecord(record);
    await node.fault("internal-error", "orders");
    await assert.rejects(kinesis.putRecord(record), { name: /^InternalFailure/ });
    await node.clearFaults();
    const { ShardIterator } = await kinesis.getShardIterator({ ...record, ShardId, ShardIteratorType: "TRIM_HORIZON" });
    const { Records } = await kinesis.getRecords({ ShardIterator });
    assert.deepEqual(Records.map(({ Data }) => Buffer.from(Data)), [record.Data]);
    await node.fault("throttle", "orders");
    await assert.rejects(kinesis.putRecord(record), { name: "ProvisionedThroughputExceededException" });
    await node.reset();
  }
  await assert.rejects(node.fault("throttle", "orders"), /refused POST faults.*orders.*not found/);
});

test("the user's settings reach neither the node nor the clients", async (t) => {
  const decoy = createServer((socket) => socket.destroy()).listen(0, "127.0.0.1");
  await once(decoy, "listening");
  t.after(() => decoy.close());
  const url = `http://127.0.0.1:${decoy.address().port}`;
  setEnv(t, {
    AWS_PROFILE: "work",
    AWS_SESSION_TOKEN: "theirs",
    AWS_ENDPOINT_URL_KINESIS: url,
    AWS_ENDPOINT_URL_DYNAMODB: url,
    AWS_USE_FIPS_ENDPOINT: "true",
    AWS_MAX_ATTEMPTS: "1",
    SHARDSTREAM_STREAM: "theirs",
    SHARDSTREAM_ENDPOINT: url,
    no_proxy: "internal",
  });
  const before = { ...process.env };
  const node = await started(t);
  node.useEnv();
  assert.deepEqual(Object.values(process.env).filter((value) => [url, "theirs"].includes(value)), []);
  assert.equal(process.env.AWS_MAX_ATTEMPTS, "1");
  assert.equal(process.env.NO_PROXY, "internal,127.0.0.1");
  assert.deepEqual((await new Kinesis().listStreams({})).StreamNames, []);
  await node.stop();
  assert.deepEqual({ ...process.env }, before);
});

test("only the endpoints of mocks stay", async (t) => {
  const node = await start({ mocked: ["lambda"] });
  t.after(node.stop);
  setEnv(t, { no_proxy: "internal" });
  for (const [service, url, direct] of JSON.parse(readFileSync("../python/tests/endpoints.json", "utf8"))) {
    const name = `AWS_ENDPOINT_URL_${service}`;
    process.env[name] = url;
    assert.equal(node.env[name] === url, direct !== null, `${name}=${url}`);
    assert.equal(node.env.no_proxy, `internal,${direct ?? "127.0.0.1"}`);
    delete process.env[name];
  }
  await assert.rejects(start({ mocked: ["dynamo"] }), /dynamo.*some of cloudwatch, dynamodb/);
});

const skip = Object.values(networkInterfaces()).flat().some(({ internal }) => !internal) && "needs a network with only loopback";

test("S3's calls go to its mock", { skip }, async (t) => {
  const mock = createHttpServer((request, response) => response.end("from the mock")).listen(0, "127.0.0.1");
  await once(mock, "listening");
  t.after(() => mock.close());
  const node = await started(t, "--stream", "orders");
  setEnv(t, { AWS_ENDPOINT_URL_S3: `http://127.0.0.1:${mock.address().port}` });
  node.useEnv();
  const { Body } = await new S3().getObject({ Bucket: "reports", Key: "a" });
  assert.equal(await Body.transformToString(), "from the mock");
  assert.deepEqual((await new Kinesis().listStreams({})).StreamNames, ["orders"]);
});

test("the node refuses a call that nobody mocks", { skip }, async (t) => {
  (await started(t)).useEnv();
  await assert.rejects(new S3({ maxAttempts: 1 }).createBucket({ Bucket: "reports" }), (error) => error.$metadata.httpStatusCode >= 400);
});

test("a QueueUrl does not lead past the node", { skip }, async (t) => {
  const node = await started(t);
  const message = { QueueUrl: "https://sqs.eu-west-1.amazonaws.com/123456789012/jobs", MessageBody: "a" };
  const refusal = /shardstream keeps this test from calling sqs/;
  await assert.rejects(new SQS(node.clientConfig).sendMessage(message), (error) => error.$metadata.httpStatusCode >= 400);
  const script = `new (require("@aws-sdk/client-sqs").SQS)().sendMessage(${JSON.stringify(message)})`;
  assert.match(String(spawnSync(process.execPath, ["-e", script], { env: node.env }).stderr), refusal);
  node.useEnv();
  await assert.rejects(new SQS().sendMessage(message), refusal);
  assert.deepEqual(await promisify(dns.lookup)("localhost", 4), { address: "127.0.0.1", family: 4 });
});

test("a child process and the reset trust the node's certificate", async (t) => {
  const node = await started(t, "--tls");
  await node.reset();
  execFileSync(binary(), ["put", "orders", "--create=1", "--quiet"], { env: node.env, input: "hello\n" });
});

test("a node that cannot start shows its message, and leaves nothing", async (t) => {
  setEnv(t, { TMPDIR: temporaryFolder(t) });
  await assert.rejects(start({ flags: ["--stream", "orders:0"] }), /exit status 2.*the number of shards must be/s);
  assert.deepEqual(readdirSync(process.env.TMPDIR), []);
});

test("a node serves after more output than a pipe holds", async (t) => {
  const node = await start({ env: { GODEBUG: "schedtrace=1,scheddetail=1" } }); // many kilobytes each millisecond
  t.after(node.stop);
  for (let round = 0; round < 3; round++) await assert.doesNotReject(node.reset());
});

test("stop removes the data, and later calls say why they fail", async (t) => {
  const node = await started(t, "--tls");
  await node.stop();
  assert.equal(existsSync(node.certificate), false);
  await assert.rejects(node.reset(), /it was stopped/);
});

for (const [name, last] of [
  ["forgets stop()", ""],
  ["gets kill -9 with its group", "process.kill(-process.pid, 'SIGKILL')"],
]) {
  test(`the node removes its data if the test process ${name}`, { timeout: 300_000 }, async (t) => {
    const TMPDIR = temporaryFolder(t);
    const script = `require("shardstream").start().then(() => { console.log(fs.readdirSync(os.tmpdir())); ${last} })`;
    const options = { env: { ...process.env, TMPDIR }, detached: true, stdio: ["ignore", "pipe", "inherit"] };
    const child = spawn(process.execPath, ["-e", script], options);
    let output = "";
    child.stdout.on("data", (data) => (output += data));
    await once(child, "close");
    assert.match(output, /shardstream-/);
    while (readdirSync(TMPDIR).length > 0) await sleep(10, undefined, { signal: t.signal });
  });
}

test("chaos reports its steps and counts, which the node keeps until the reset", async (t) => {
  const node = await started(t, "--stream", "orders");
  const kinesis = new Kinesis({ ...node.clientConfig, maxAttempts: 1 });
  await assert.rejects(node.chaos("missing", { seed: 1 }).done, /no stream missing/);
  const chaos = node.chaos("orders", { seed: 1, seconds: 1 });
  assert.equal(chaos.running, true);
  const { calls, log } = await chaos.done;
  assert.deepEqual([chaos.running, calls.split, calls.merge, calls.throttle], [false, 1, 1, 0]);
  assert.match(log, /loses the response/);
  await node.fault("lost-response", "orders");
  await assert.rejects(kinesis.putRecord(record), { name: /^InternalFailure/ });
  await node.fault("lease-errors", { table: "billing" });
  await node.clearFaults();
  assert.equal((await node.faultCounts())["lost-response"], 1);
  await node.reset();
  assert.deepEqual(await node.faultCounts(), {});
});

test("a cluster survives a kill, comes back empty, and leaves nothing", async (t) => {
  setEnv(t, { TMPDIR: temporaryFolder(t) });
  const cluster = await start({ nodes: 3, flags: ["--stream", "orders"] });
  t.after(cluster.stop);
  const kinesis = new Kinesis(cluster.clientConfig);
  await kinesis.createStream({ StreamName: "other", ShardCount: 1 });
  await cluster.fault("kill", { node: "node-1" });
  await kinesis.putRecord(record);
  assert.ok((await cluster.faultCounts()).kill > 0);
  await cluster.reset();
  assert.deepEqual((await kinesis.listStreams({})).StreamNames, ["orders"]);
  await cluster.stop();
  assert.deepEqual(readdirSync(process.env.TMPDIR), []);
  await assert.rejects(cluster.reset(), /it was stopped/);
});
