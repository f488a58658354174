import { test } from "node:test";
import { screenshot, startDev } from "./harness.mjs";

test("an injected throttle fails test puts, and shows on every view until it is undone", async (t) => {
  const server = await startDev(t);
  const page = await server.open("#/cluster");
  const panel = page.getByRole("region", { name: "Break it" });
  const banner = page.getByRole("region", { name: "Injected faults" });
  await panel.getByText("shardstream playground").waitFor();
  await panel.getByRole("switch", { name: "Send test puts" }).check();
  await panel.getByText(/^Acknowledged[1-9][\d,]*$/).waitFor();

  await panel.getByRole("button", { name: "Throttle test-puts" }).click();
  await panel.getByText("Last error: ProvisionedThroughputExceededException").waitFor();
  await screenshot(page, "faults");

  await page.getByRole("link", { name: "Streams", exact: true }).click();
  await panel.waitFor({ state: "detached" });
  await banner.getByRole("button", { name: "Undo: test-puts throttles 50 %" }).click();
  await banner.waitFor({ state: "detached" });

  await page.goBack();
  await panel.getByRole("row", { name: /^test-puts throttles 50 %.* ended [1-9]/ }).waitFor();
  await panel.getByRole("textbox", { name: "Lease table" }).fill("billing");
  await panel.getByRole("button", { name: "Fail calls billing" }).click();
  await banner.getByText("billing fails 100 % of lease calls 0 calls").waitFor();
});
