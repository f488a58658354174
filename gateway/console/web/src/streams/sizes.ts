import { formatDuration } from "../lib/format";
import { listPauseMs, usePoll } from "../lib/hooks";

/** What a stream retains, counted in one copy. See lag.Size in admin/lag. */
export interface Size {
  records: number;
  bytes: number;
  /** The bytes of data and partition keys for each byte on the disks. Headers can make it less than 1. */
  compressionRatio?: number;
  /** The figures omit shards that are not measured. */
  partial?: boolean;
  oldestMs?: number;
  oldestEstimated?: boolean;
  oldestIsCopy?: boolean;
  deletedBy?: keyof typeof limitNames;
}

/** A size, and the cluster time of its measurement. */
export type Measured = Size & { atMs: number };

interface Sizes {
  streams: Record<string, Size>;
  total: Size;
  atMs: number;
}

const limitNames = { retention: "retention period", "size-limit": "size limit" };

/** Polls the size of one stream, or of all streams. It leaves out the streams of which nothing is known. */
export function useSizes(stream?: string) {
  const path = stream ? `stream-sizes?stream=${stream}` : "stream-sizes";
  const { data, error } = usePoll<Sizes>(path, (data) =>
    listPauseMs(Object.keys(data?.streams ?? {}).length, 5000),
  );
  const byName = new Map<string, Measured>();
  if (!data || error) return { byName };
  for (const [name, size] of Object.entries(data.streams))
    if (size.records > 0 || !size.partial) byName.set(name, { ...size, atMs: data.atMs });
  return { byName, total: data.total };
}

export const useSize = (stream: string) => useSizes(stream).byName.get(stream);

export const reachMs = (size?: Measured) => (size?.oldestMs ? Math.max(1000, size.atMs - size.oldestMs) : 0);

export const formatReach = (size: Measured) =>
  (size.oldestIsCopy ? "at least " : size.oldestEstimated ? "about " : "") + formatDuration(reachMs(size));

/** Returns sentences about the oldest record, and about the limit that is deleting records. */
export function describeReach(size?: Measured) {
  if (!size?.oldestMs) return "";
  const deletion = size.deletedBy ? ` The ${limitNames[size.deletedBy]} is deleting older records.` : "";
  return `The oldest record is ${formatReach(size)} old.${deletion}`;
}
