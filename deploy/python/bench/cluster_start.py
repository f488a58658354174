"""Prints how long start() takes for a cluster of three. `make bench ONLY=fixture` runs it."""

import statistics
import time

import shardstream

STARTS = 10

seconds = []
for _ in range(STARTS):
    began = time.monotonic()
    with shardstream.start(nodes=3):
        seconds.append(time.monotonic() - began)
print(f"a cluster of three from the wheel: median {statistics.median(seconds):.2f} s, worst {max(seconds):.2f} s")
