import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { createInterface } from "node:readline";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { putRecords } from "./clients.mjs";
import { slow, startDev, until } from "./harness.mjs";

const target = fileURLToPath(new URL("../../../../test/clients/java/kcl3/target", import.meta.url));
const skip = slow.skip || (!existsSync(`${target}/kcl3.jar`) && "needs `make clients`");

/** Starts a worker of the KCL 3 application billing. Its list "received" grows with the data that it processes. */
function startWorker(t, { endpoint }) {
  const env = {
    PATH: process.env.PATH,
    AWS_ACCESS_KEY_ID: "test",
    AWS_SECRET_ACCESS_KEY: "test",
    AWS_EC2_METADATA_DISABLED: "true",
    ENDPOINT: endpoint,
    DYNAMODB: endpoint,
    STREAM: "orders",
    APPLICATION: "billing",
    WORKER: "worker-1",
    RETRIEVAL: "polling",
  };
  const options = [
    "-XX:TieredStopAtLevel=1",
    "-DdisableWorkerMetrics=true",
    "-cp",
    `${target}/kcl3.jar:${target}/lib/*`,
  ];
  const child = spawn("java", [...options, "Worker"], { env, stdio: ["pipe", "pipe", "ignore"] });
  t.after(() => child.kill("SIGKILL"));
  const received = [];
  createInterface(child.stdout).on("line", (line) => {
    if (line.startsWith("record ")) received.push(line.split(" ").at(-1));
  });
  async function stop() {
    child.stdin.end();
    await once(child, "close");
  }
  return { received, stop };
}

const numbered = (prefix, length) => Array.from({ length }, (_, n) => `${prefix}${n}`);

test("a KCL application continues where a rewind in the console has put it", { skip }, async (t) => {
  const server = await startDev(t, "--stream", "orders:2");
  const put = (texts) =>
    putRecords(
      server,
      "orders",
      texts.map((text) => [text, text]),
    );
  const page = await server.open("#/consumers", { expectedStatuses: [404, 409] });
  const click = (name) => page.getByRole("button", { name, exact: true }).click();

  /** Runs a worker until the page shows no lag, and checks what the worker has processed. */
  async function expectToProcess(texts) {
    const worker = startWorker(t, server);
    await page.getByText(/^(billing has|All consumers have) caught up\.$/).waitFor({ timeout: 300_000 });
    await worker.stop();
    assert.deepEqual(worker.received.toSorted(), texts.toSorted());
  }
  async function plan(to) {
    await click("Rewind…");
    await page.getByLabel("Continue at").selectOption(to);
    await page.getByLabel("Idle seconds").fill("5");
    // The plan is refused until the stopped worker's leases have expired.
    await until(async () => {
      const [response] = await Promise.all([page.waitForResponse("**/rewind"), click("Show the plan")]);
      return response.ok();
    });
  }
  async function confirm() {
    await click("Set 2 checkpoints");
    await click("Done");
    await page.getByText(/is behind by/).waitFor();
  }

  const old = numbered("old", 20);
  await put(old);
  await expectToProcess(old);

  await page.getByRole("link", { name: "billing" }).click();
  await plan("trim-horizon");
  await confirm();
  await expectToProcess(old);

  await put(numbered("skipped", 5));
  await plan("latest");
  await page.getByText("skips 5 unread records").waitFor();
  const late = numbered("late", 50);
  await put(late);
  await confirm();
  await expectToProcess(late);
});
