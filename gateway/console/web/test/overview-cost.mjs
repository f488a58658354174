// Measures the pages that list all streams, with many streams and tenants: how soon each appears, and what it costs the
// node. The cost is the node's CPU time with the page, less that without it, under the same puts.

import { readFileSync } from "node:fs";
import { test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { putRecords } from "./clients.mjs";
import { screenshot, signIn, startWithCredentials } from "./harness.mjs";

const streamCount = Number(process.env.SHARDSTREAM_STREAMS ?? 5000);
const seconds = Number(process.env.SHARDSTREAM_SECONDS ?? 30);
const tenants = Array.from({ length: 100 }, (_, i) => ({ name: `team${i}`, streams: [`team${i}-*`] }));
const streams = Array.from({ length: streamCount }, (_, i) => `team${i % tenants.length}-stream${i}`);
const putsPerSecond = 20;

/** Returns a node's CPU time in hundredths of a second. */
function ticks(server) {
  const fields = readFileSync(`/proc/${server.pid}/stat`, "utf8").split(" ");
  return Number(fields[13]) + Number(fields[14]);
}

let next = 0;

function putToNext(server, count) {
  const put = () => putRecords(server, streams[next++ % streams.length], [["k", "x".repeat(200)]]);
  return Promise.all(Array.from({ length: count }, put));
}

/** Puts records for some seconds, and returns the node's load in percent of a core. */
async function load(server, duration) {
  const before = ticks(server);
  for (let i = 0; i < duration; i++) await Promise.all([pause(1000), putToNext(server, putsPerSecond)]);
  return (ticks(server) - before) / duration;
}

test("the cost of the overview", async (t) => {
  const keys = [{ "access-key": "OWNER" }];
  const server = await startWithCredentials(t, { tenants, keys });
  for (let first = 0; first < streams.length; first += 50) {
    const create = (StreamName) => server.kinesis("CreateStream", { StreamName, ShardCount: 1 });
    await Promise.all(streams.slice(first, first + 50).map(create));
  }
  while (next < streams.length) await putToNext(server, 50);
  await load(server, seconds / 2);
  const without = await load(server, seconds);
  console.log(
    `${streams.length} streams and ${tenants.length} tenants. Without a page, the node uses ${without.toFixed(1)} % of a core.`,
  );
  console.log("| view | appears after, ms | with the page | difference |");
  for (const [name, hash] of Object.entries({ overview: "#/overview", streams: "#/" })) {
    const page = await server.open("#/queues", { expectedStatuses: [401] });
    await signIn(page, "OWNER");
    const appearsMs = await page.evaluate(async (hash) => {
      const began = performance.now();
      location.assign(hash);
      while (!document.querySelector('table[aria-label="Streams"]')) await new Promise(requestAnimationFrame);
      return performance.now() - began;
    }, hash);
    await load(server, 2);
    const percent = await load(server, seconds);
    console.log(
      `| ${name} | ${Math.round(appearsMs)} | ${percent.toFixed(1)} % | ${(percent - without).toFixed(1)} % |`,
    );
    await screenshot(page, `large-${name}`);
    await page.close();
  }
});
