// Prints how long start() takes for a cluster of three. `make bench ONLY=fixture` runs it.

import { start } from "shardstream";

const starts = 10;

const seconds = [];
while (seconds.length < starts) {
  const began = performance.now();
  const cluster = await start({ nodes: 3 });
  seconds.push((performance.now() - began) / 1000);
  await cluster.stop();
}
seconds.sort((a, b) => a - b);
const median = (seconds[starts / 2 - 1] + seconds[starts / 2]) / 2;
console.log(`a cluster of three from the npm package: median ${median.toFixed(2)} s, worst ${seconds.at(-1).toFixed(2)} s`);
