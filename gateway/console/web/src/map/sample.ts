import { api, ApiError } from "../lib/api";
import { usePoll } from "../lib/hooks";
import { writeShare, type Load, type Shard, type Stream } from "./data";

export interface KeyCount {
  key: string;
  /** Missing if the key did not route the records. */
  hash?: string;
  records: number;
  bytes: number;
  share: number;
}

/** See hotkeys.Sample in gateway/console. */
export interface Sample {
  fromMs: number;
  toMs: number;
  records: number;
  bytes: number;
  sampled: number;
  keys: KeyCount[];
  dominated?: boolean;
  split?: Split;
  noSplit?: string;
}

interface Split {
  /** Each has the shares of the records and of the bytes up to its hash key. */
  steps: { hash: string; records: number; bytes: number }[];
  balance?: string;
}

const pauseMs = 30_000;
/** A selection that only passes over a shard takes no sample. */
const settleMs = 250;
const retryMs = 1000;

export function useSample(stream: Stream, shard: Shard) {
  const path = `streams/${stream.name}/keys?shard=${shard.number}`;
  return usePoll<Sample>(path, pauseMs, async (_, signal) => {
    for (let waitMs = settleMs; ; waitMs = retryMs) {
      await new Promise((resolve) => setTimeout(resolve, waitMs));
      try {
        return await api<Sample>(path, { signal });
      } catch (error) {
        if ((error as ApiError).status !== 429) throw error;
      }
    }
  });
}

/** Returns the shares of the write limit that the lower and the upper child would use. */
export function loadsAfter(stream: Stream, load: Load, { steps }: Split, point: bigint) {
  const { records = 0, bytes = 0 } = steps.findLast(({ hash }) => BigInt(hash) < point) ?? {};
  return [
    writeShare(stream, load.writeBytes * bytes, load.writeRecords * records),
    writeShare(stream, load.writeBytes * (1 - bytes), load.writeRecords * (1 - records)),
  ];
}
