import { api } from "../lib/api";
import { usePoll } from "../lib/hooks";
import { writeShare, type Shard, type Stream } from "./data";
import { contains, type Range } from "./ranges";

interface Count {
  records: number;
  bytes: number;
}

export interface KeyCount extends Count {
  key: string;
  /** Missing if the key did not route the records. */
  hash?: string;
}

/** A shard's latest records, counted by partition key. */
export interface Sample {
  keys: KeyCount[];
  fromMs: number;
  toMs: number;
}

const pauseMs = 30_000;
/** A selection that only passes over a shard takes no sample. */
const settleMs = 250;
const minRecords = 20;
const minRoutedShare = 0.9;
/** A split gains too little if one key causes this share of the load. */
export const dominantShare = 0.75;

export function useSample(stream: Stream, shard: Shard) {
  const path = `streams/${stream.name}/keys?shard=${shard.number}`;
  return usePoll<Sample>(path, pauseMs, async (_, signal) => {
    await new Promise((resolve) => setTimeout(resolve, settleMs));
    return api(path, { signal });
  });
}

export const sum = (counts: Count[]): Count => ({
  records: counts.reduce((n, { records }) => n + records, 0),
  bytes: counts.reduce((n, { bytes }) => n + bytes, 0),
});

/** Weighs records by the write limit that they use most. */
const weigh = (stream: Stream, { bytes, records }: Count) => writeShare(stream, bytes, records);

export const busiestFirst = (stream: Stream, keys: KeyCount[]) =>
  keys.toSorted((a, b) => weigh(stream, b) - weigh(stream, a));

/** How a shard's load spreads over its range. Shares are parts of that load. */
export interface Spread {
  records: number;
  busiest: { key: string; share: number };
  shareIn(range: Range): number;
  /** The split point that leaves the busier child the least load. Missing if there is only one key. */
  balancePoint?: bigint;
}

/** Returns undefined if the sample has too few records with a known hash. */
export function spreadOf(stream: Stream, { keys: all }: Sample): Spread | undefined {
  const routed = all.filter(({ hash }) => hash);
  const total = sum(routed);
  if (total.records < minRecords || weigh(stream, total) < minRoutedShare * weigh(stream, sum(all))) return;
  const share = (counts: Count[]) => weigh(stream, sum(counts)) / weigh(stream, total);
  const keys = routed
    .map((key) => ({ ...key, hash: BigInt(key.hash!) }))
    .sort((a, b) => Number(a.hash - b.hash));
  const splits = keys.slice(1).map((upper, i) => ({
    point: (keys[i].hash + upper.hash + 1n) / 2n,
    peak: Math.max(share(keys.slice(0, i + 1)), share(keys.slice(i + 1))),
  }));
  const [busiest] = busiestFirst(stream, routed);
  return {
    records: total.records,
    busiest: { key: busiest.key, share: share([busiest]) },
    shareIn: (range) => share(keys.filter(({ hash }) => contains(range, hash))),
    balancePoint: splits.sort((a, b) => a.peak - b.peak)[0]?.point,
  };
}
