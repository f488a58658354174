// `make generate ONLY=screenshots` saves every view and main dialog under real load: light and dark, wide and narrow.
// It also replaces the screenshots in docs/images, and fails if a page is wider than the screen.
// Look at the pictures after you change a view.

import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { createChannel } from "./clients.mjs";
import { screenshot, signIn, startDev, startPlayground, startWithKey } from "./harness.mjs";
import { change, putOrders, repeat, startShop } from "./scene.mjs";

const press = (page, name) => page.getByRole("button", { name }).first().press("Enter");
const card = (page, name) => page.getByRole("region", { name }).first();

/** Goes to a route, waits for a text, and saves the page. */
async function view(page, name, route, text) {
  await page.evaluate((route) => (location.hash = `/${route}`), route);
  await page.getByText(text).first().waitFor();
  await screenshot(page, name);
}

async function dialog(page, name, button, prepare) {
  await press(page, button);
  await prepare?.();
  await screenshot(page, name);
  await page.keyboard.press("Escape");
}

/** Saves the page, down to the given element, as one of the manual's screenshots. */
async function saveForManual(page, name, last) {
  const path = fileURLToPath(new URL(`../../../../docs/images/console-${name}.png`, import.meta.url));
  const viewport = page.viewportSize();
  await page.setViewportSize({ ...viewport, height: 2000 }); // moves the floating list of faults out of the picture
  await page.evaluate(() => scrollTo(0, 0));
  const { y, height } = await last.boundingBox();
  const clip = { x: 0, y: 0, width: viewport.width, height: y + height + 6 };
  await page.screenshot({ path, clip, caret: "initial" });
  await page.setViewportSize(viewport);
}

test("a shop on three nodes", async (t) => {
  const server = await startPlayground(t);
  await startShop(t, server);
  const page = await server.open("#/", { expectedStatuses: [500, 503] });
  await view(page, "streams", "", "is hot");
  await dialog(page, "create-stream", "Create stream", () => page.getByLabel("Name").fill("returns"));
  await view(page, "overview", "overview", "with replicas");
  await view(page, "map-auto", "streams/clicks/map", "is the busiest");
  await view(page, "tail", "streams/payments/tail", "customer-");
  await dialog(page, "tail-record", /"order"/);
  await dialog(page, "tail-jump", "Jump to a time");
  await dialog(page, "put-record", "Put a record");
  await view(
    page,
    "search",
    "streams/orders/search?from=15m&json=$.items[*].price+>+195&column=status&column=items[*].price",
    /^Found \d/,
  );
  await saveForManual(page, "records", page.getByRole("row").nth(8));
  await dialog(page, "search-download", "Download", () => page.getByText(/^Saved/).waitFor());
  await dialog(page, "search-command", "CLI command");
  await view(page, "search-none", "streams/orders/search?key=customer-7&text=refund", "Found no record.");
  await view(page, "settings", "streams/receipts/settings", "Visibility timeout");
  await dialog(page, "policy", "Add policy");
  await dialog(page, "delete-stream", "Delete stream", () => page.getByText("queues first").waitFor());
  await dialog(page, "dead-letters", "dead letters", () => press(page, "Show dead letters"));
  await view(page, "queues", "queues", "send-receipt");
  await view(page, "queue", "queues/send-receipt", "Lag per shard");
  await view(page, "consumers", "consumers", "billing");
  await view(page, "consumer", "streams/orders/consumers?name=billing&kind=kcl", "worker-1");
  await page.getByText("Measuring the trend").waitFor({ state: "hidden" });
  await saveForManual(page, "consumer", card(page, "Lag per shard").getByRole("row").nth(6));
  await dialog(page, "rewind", "Rewind");
  await page.getByRole("link", { name: "Map", exact: true }).click();
  await page.getByLabel("Find a partition key").fill("customer-42");
  await page.getByRole("cell", { name: "customer-42", exact: true }).waitFor();
  await view(page, "map", "streams/orders/map", "is hot");
  await saveForManual(page, "map", card(page, "Busiest keys"));
  await dialog(page, "map-split", "Split…", () => press(page, "Balance the load"));
  await dialog(page, "map-merge", "Merge with");
  await view(page, "metrics", "streams/orders/metrics", "This stream receives");
  await view(page, "cluster", "cluster", "is healthy");
  await page.getByRole("switch", { name: "Send test puts" }).check();
  await page.getByText(/^Acknowledged[1-9]/).waitFor();
  await press(page, "Kill node-2");
  await page.getByText(/^Acknowledged([3-9]\d\d|\d,)/).waitFor();
  await view(page, "cluster-killed", "cluster", "node-2 is down. Puts and reads continue.");
  await saveForManual(page, "cluster", card(page, "Nodes"));
  await view(page, "attention", "", "Voter node-2 does not respond");
  await saveForManual(page, "attention", card(page, "5 streams"));
  await page.goBack();
  await press(page, "Kill node-3");
  await view(page, "cluster-no-quorum", "cluster", "no quorum");
});

test("empty and troubled states", async (t) => {
  const server = await startDev(t, "--shard-limits", "aws");
  const page = await server.open("#/", { expectedStatuses: [400, 404, 502] });
  await view(page, "empty-streams", "", "Create your first stream");
  await view(page, "empty-consumers", "consumers", "No consumers yet");
  await view(page, "empty-mappings", "mappings", "No mappings yet");
  await view(page, "unknown-stream", "streams/typo/map", "Not found");

  const long = "long_name_".repeat(13).slice(0, 128);
  await change(server, "CreateStream", { StreamName: long, ShardCount: 3 });
  await view(page, "long-tail", `streams/${long}/tail`, "Waiting for records");
  await view(page, "long-cluster", "cluster", `${long} / 0`);
  repeat(t, 250, () => putOrders(server, long, 500, 0.7));
  await view(page, "throttled-streams", "", "throttled");
  await view(page, "throttled-map", `streams/${long}/map`, "It throttles");

  const StreamARN = await change(server, "CreateStream", { StreamName: "clicks", ShardCount: 1 });
  await createChannel(server, "raw-clicks", StreamARN);
  await view(page, "channels", "channels", "raw-clicks");
  await view(page, "channel", "channels/raw-clicks", "Created");

  // These two states come from changed answers.
  const stream = await server.api(`streams/${long}`);
  Object.assign(stream.shards[0], { offline: true, leader: undefined });
  await page.route(/\?revision=/, (route) => route.fulfill({ json: stream }));
  await view(page, "offline-shard", `streams/${long}/map`, "is offline");
  await page.route("**/api/**", (route) => route.fulfill({ status: 502, body: "Bad Gateway" }));
  await view(page, "unreachable", `streams/${long}/map`, "This view is from");
});

test("a key with few rights", async (t) => {
  const server = await startWithKey(t, { streams: ["orders"] }, "--stream=orders");
  const page = await server.open("#/", { expectedStatuses: [401, 403] });
  await view(page, "sign-in", "", "Sign in");
  await signIn(page);
  await view(page, "signed-in", "", "orders");
  await view(page, "denied-stream", "streams/payroll/map", "lacks this permission");
  await view(page, "denied-search", "streams/payroll/search?text=bonus", "lacks this permission");
  await view(page, "denied-cluster", "cluster", "lacks this permission");
});
