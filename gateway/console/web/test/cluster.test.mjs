import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { screenshot, startPlayground } from "./harness.mjs";

async function kill(server, node) {
  process.kill(Number(await readFile(join(server.dir, node, "pid"), "utf8")), "SIGKILL");
}

test("the cluster view shows a killed node, its remedy and the new leader", async (t) => {
  const server = await startPlayground(t);
  await server.kinesis("CreateStream", { StreamName: "orders", ShardCount: 6 });
  const page = await server.open("#/cluster");
  const navigation = page.getByRole("navigation", { name: "Main" });
  const findings = page.getByRole("region", { name: "Findings" }).getByRole("listitem");
  const leader = page.getByRole("row", { name: "orders / 0" }).getByRole("cell").nth(1);
  await page.getByText("The cluster is healthy: 6 shards on 3 nodes.").waitFor();
  await navigation.getByText("Healthy").waitFor();
  await page
    .getByRole("banner")
    .getByText(/^Cluster \w{8}$/)
    .waitFor();
  await page.getByRole("table", { name: "Gateways" }).getByText("Reaches all running brokers").waitFor();

  await page.getByLabel("Duration").selectOption("600000");
  const victim = await leader.innerText();
  await page.getByRole("button", { name: `Kill ${victim}` }).click();
  await page.getByRole("region", { name: "Injected faults" }).getByText(`${victim} is killed`).waitFor();
  await page.getByText(`${victim} is down. Puts and reads continue.`).waitFor();
  await findings
    .filter({ hasText: `Broker ${victim} at` })
    .getByText("start it")
    .waitFor();
  await leader.filter({ hasText: "node-", hasNotText: victim }).waitFor();
  await navigation.getByText("Warning").waitFor();
  await screenshot(page, "cluster");

  const [second, third] = ["node-1", "node-2", "node-3"].filter((node) => node !== victim);
  await kill(server, second);
  await findings.filter({ hasText: "no quorum" }).getByText("start 1 of").waitFor();
  await kill(server, third);
  await page.reload();
  await findings.filter({ hasText: "No broker responds" }).getByText("start the brokers").waitFor();
  await screenshot(page, "cluster-down");
});
