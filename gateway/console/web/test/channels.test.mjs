import { once } from "node:events";
import { readdir, rm } from "node:fs/promises";
import { createServer } from "node:http";
import { join } from "node:path";
import { test } from "node:test";
import { createChannel, putRecords } from "./clients.mjs";
import { signIn, slow, startDev, startWithCredentials, until } from "./harness.mjs";

const streamARN = "arn:aws:kinesis:us-east-1:000000000000:stream/orders";
const problems = (page) => page.getByRole("region", { name: "Needs attention" });

async function createActiveChannel(server) {
  await createChannel(server, "raw", streamARN);
  await until(async () => (await server.api("consumers")).channels[0].status === "ACTIVE");
}

test("the home page lists a channel whose destination may lack records", async (t) => {
  const server = await startDev(t, "--stream", "orders:1");
  await createActiveChannel(server);
  const marks = join(server.dir, "buckets/lake/kinesis-channel/_marks");
  await putRecords(server, "orders", [["k", "{}"]]);
  await until(async () => (await readdir(marks).catch(() => [])).length > 0);
  const page = await server.open("#/");
  await until(async () => {
    await rm(marks, { recursive: true, force: true, maxRetries: 3 });
    await putRecords(server, "orders", [["k", "{}"]]);
    return (await server.api("cluster")).findings.some(({ what }) => what.includes("may lack"));
  });
  await problems(page)
    .getByRole("link", { name: /^raw of stream orders warns: .* may lack their records/ })
    .waitFor();
});

/** Starts an object store that passes the check of a new channel. It stops responding when "hangs" is set. */
async function startStore(t) {
  const store = createServer((request, response) => {
    if (store.hangs) return;
    response.setHeader("ETag", "1");
    response.end("<Result><UploadId>1</UploadId><ETag>1</ETag></Result>");
  });
  await once(store.listen(0, "127.0.0.1"), "listening");
  t.after(() => store.close().closeAllConnections());
  return store;
}

test(
  "the home page lists a channel whose destination has stopped responding, also for its team",
  slow,
  async (t) => {
    const store = await startStore(t);
    const server = await startWithCredentials(
      t,
      {
        tenants: [{ name: "shop", streams: ["orders"] }],
        keys: [{ "access-key": "OWNER" }, { "access-key": "TEAM", tenant: "shop" }],
      },
      "--stream=orders:1",
      `--delivery-endpoint=http://127.0.0.1:${store.address().port}`,
    );
    await createActiveChannel(server);
    store.hangs = true;
    await putRecords(server, "orders", [["k", "{}"]]);
    for (const key of ["TEAM", "OWNER"]) {
      const page = await server.open("#/", { expectedStatuses: [401] });
      await signIn(page, key);
      await problems(page)
        .getByRole("link", { name: "raw of stream orders is overdue" })
        .waitFor({ timeout: 120_000 });
    }
    await server.pages.at(-1).getByRole("navigation").getByText("Attention").waitFor();
  },
);
