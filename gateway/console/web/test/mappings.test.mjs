import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { test } from "node:test";
import { screenshot, startDev } from "./harness.mjs";

const markup = "<img src=x onerror=alert(1)>";

test("a mapping shows its error and failure record as text, and can be rewound while it is paused", async (t) => {
  const handler = createServer((request, response) => {
    request.resume();
    response.setHeader("X-Amz-Function-Error", "Unhandled");
    response.end(JSON.stringify({ errorType: "Error", errorMessage: markup }));
  });
  await once(handler.listen(0, "127.0.0.1"), "listening");
  t.after(() => handler.close());
  const url = `http://127.0.0.1:${handler.address().port}`;
  const server = await startDev(t, "--stream", "orders:1", "--function", `charge=${url}`);
  async function lambda(method, path, input) {
    const response = await fetch(`${server.endpoint}/2015-03-31/event-source-mappings${path}`, {
      method,
      body: JSON.stringify(input),
    });
    assert.ok(response.ok, `${method}: ${response.status}`);
    return response.json();
  }
  await server.kinesis("PutRecord", { StreamName: "orders", PartitionKey: "k", Data: "eA==" });
  const { UUID } = await lambda("POST", "", {
    EventSourceArn: "arn:aws:kinesis:us-east-1:000000000000:stream/orders",
    FunctionName: "charge",
    StartingPosition: "TRIM_HORIZON",
  });

  const page = await server.open("#/consumers", { expectedStatuses: [409] });
  const click = (name) => page.getByRole("button", { name, exact: true }).click();
  await page.getByRole("row", { name: /charge Failing/ }).waitFor();
  await page.getByRole("link", { name: "charge" }).click();
  await page.getByText(/charge is failing on 1 shard.* It is behind by 1 record/).waitFor();
  await page.getByRole("region", { name: "Last error" }).getByText(markup).waitFor();

  await lambda("PUT", `/${UUID}`, { MaximumRetryAttempts: 0 });
  await page
    .getByRole("region", { name: "Last failure records" })
    .getByText("RetryAttemptsExhausted")
    .waitFor();
  await screenshot(page, "mapping");

  await click("Rewind…");
  await page.getByLabel("Continue at").selectOption("trim-horizon");
  await click("Show the plan");
  await page.getByRole("alert").getByText("the mapping is enabled").waitFor();
  await page.getByRole("dialog").getByRole("button", { name: "Pause…" }).click();
  await click("Pause");
  while ((await server.api("consumers?fresh=1")).consumers[0].workers > 0);
  await click("Show the plan");
  await click("Set 1 checkpoint");
  await page.getByText("You can resume the mapping. It has 1 record to read.").waitFor();
  await page.getByRole("dialog").getByRole("button", { name: "Resume…" }).waitFor();
  await click("Done");
  await page.getByText(/charge is paused. It has discarded 1 record.* It is behind by 1 record/).waitFor();

  await page.getByRole("link", { name: "Mappings" }).click();
  await page.getByRole("row", { name: /^charge Paused .* 0 0 1 0 1 Resume…$/ }).waitFor();
  await screenshot(page, "mappings");
  await click("Resume…");
  await screenshot(page, "mappings-resume");
  await click("Resume");
  await page.getByRole("row", { name: / 0 Pause…$/ }).waitFor();
  assert.equal((await lambda("GET", `/${UUID}`)).State, "Enabled");
  await page.getByRole("link", { name: "charge" }).click();
  await page.getByRole("region", { name: "Last error" }).waitFor();
});
