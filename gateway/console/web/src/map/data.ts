import { useMemo } from "preact/hooks";
import { api } from "../lib/api";
import { usePoll } from "../lib/hooks";
import type { StreamSummary } from "../streams/summary";
import type { Range } from "./ranges";

export interface Shard extends Range {
  number: number;
  parents?: number[];
  createdMs: number;
  closedMs?: number;
  offline?: boolean;
  leader?: string;
  inSync?: string[];
  outOfSync?: string[];
}

interface Answer extends StreamSummary {
  limits: { writeBytes: number; writeRecords: number; readBytes: number; enforced: boolean };
  revision: string;
  shards?: (Omit<Shard, keyof Range> & { start: string; end: string })[];
}

export interface Stream extends Omit<Answer, "shards"> {
  /** Parents come before their children. */
  shards: Shard[];
  /** The open shards, sorted by range. */
  open: Shard[];
}

export const byRange = (a: Range, b: Range) => Number(a.start - b.start);
export const parentsOf = (stream: Stream, shard: Shard) =>
  stream.shards.filter((other) => shard.parents?.includes(other.number));
export const childrenOf = (stream: Stream, shard: Shard) =>
  stream.shards.filter((other) => other.parents?.includes(shard.number));

export function useStream(name: string, pauseMs: number) {
  const path = `streams/${name}`;
  return usePoll<Stream>(path, pauseMs, async (previous, signal) => {
    const { shards: changed, ...summary } = await api<Answer>(
      `${path}?revision=${previous?.revision ?? ""}`,
      { signal },
    );
    if (!changed) return { ...previous!, ...summary };
    const shards = changed.map((shard) => ({ ...shard, start: BigInt(shard.start), end: BigInt(shard.end) }));
    return { ...summary, shards, open: shards.filter((shard) => !shard.closedMs).sort(byRange) };
  });
}

/** Rates per second. */
interface Rates {
  writeBytes: number;
  writeRecords: number;
  readBytes: number;
  throttled: number;
}

export interface Load extends Rates {
  /** The used share of the write limit that the shard is nearest to. */
  share: number;
  /** If false, all figures are 0. */
  known: boolean;
  /** The shard is too young for a load, which is therefore not known. */
  measuring?: boolean;
  /** The time that the load covers, if the shard is younger than the window. */
  youngMs?: number;
}

export type LoadOf = (shard: Shard) => Load;

type LoadAnswer = Record<keyof Rates | "shards" | "unknown", number[]> & {
  atMs: number;
  windowMs?: number;
  totalReadBytes: number[];
  youngMs?: Record<number, number>;
  measuring?: number[];
  nextShard: number;
};

const idle: Load = { writeBytes: 0, writeRecords: 0, readBytes: 0, throttled: 0, share: 0, known: true };
const unknown: Load = { ...idle, known: false };
const measuring: Load = { ...unknown, measuring: true };

export function writeShare({ limits }: Stream, bytes: number, records: number) {
  return Math.max(bytes / limits.writeBytes, records / limits.writeRecords);
}

export function useLoad(stream: Stream) {
  const { data, error } = usePoll<LoadAnswer>(`streams/${stream.name}/load`);
  const loadOf = useMemo((): LoadOf => {
    if (!data?.atMs || error) return () => unknown;
    const loads = new Map(data.unknown.map((number) => [number, unknown]));
    for (const number of data.measuring ?? []) loads.set(number, measuring);
    data.shards.forEach((number, i) =>
      loads.set(number, {
        writeBytes: data.writeBytes[i],
        writeRecords: data.writeRecords[i],
        readBytes: data.totalReadBytes[i],
        throttled: data.throttled[i],
        share: writeShare(stream, data.writeBytes[i], data.writeRecords[i]),
        known: true,
        youngMs: data.youngMs?.[number],
      }),
    );
    return (shard) => loads.get(shard.number) ?? (shard.number >= data.nextShard ? measuring : idle);
  }, [data, error]);
  return { loadOf, error, atMs: data?.atMs, windowMs: data?.windowMs };
}

/** Sorts throttled shards first, and then the busiest. */
export const byHeat = (loadOf: LoadOf) => (a: Shard, b: Shard) =>
  loadOf(b).throttled - loadOf(a).throttled || loadOf(b).share - loadOf(a).share;
