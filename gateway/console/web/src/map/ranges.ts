import { md5 } from "@noble/hashes/legacy.js";
import { bytesToHex, utf8ToBytes } from "@noble/hashes/utils.js";

/** A range of hash keys. It includes both ends. */
export interface Range {
  start: bigint;
  end: bigint;
}

export const hashSpace: Range = { start: 0n, end: 2n ** 128n - 1n };

export const hashOf = (partitionKey: string) => BigInt(`0x${bytesToHex(md5(utf8ToBytes(partitionKey)))}`);
export const sizeOf = (range: Range) => range.end - range.start + 1n;
export const contains = (range: Range, key: bigint) => range.start <= key && key <= range.end;
export const overlaps = (a: Range, b: Range) => a.start <= b.end && b.start <= a.end;
export const shareOf = (part: Range, whole = hashSpace) => Number(sizeOf(part)) / Number(sizeOf(whole));
export const clamp = <T extends number | bigint>(n: T, min: T, max: T) => (n < min ? min : n > max ? max : n);

/** Returns a key's position in a range, from 0 to 1. Subtracting first keeps narrow ranges exact. */
export const positionIn = (range: Range, key: bigint) => Number(key - range.start) / Number(sizeOf(range));

export const keyAt = (range: Range, position: number) =>
  range.start + (sizeOf(range) * BigInt(Math.round(position * 1e6))) / 1_000_000n;

/** Returns a range of the wanted size around the middle of focus, moved to fit into the hash space. */
export function around(focus: Range, wantedSize: bigint): Range {
  const size = clamp(wantedSize, 4n, sizeOf(hashSpace));
  const start = clamp(keyAt(focus, 0.5) - size / 2n, 0n, sizeOf(hashSpace) - size);
  return { start, end: start + size - 1n };
}

/** Returns the keys that SplitShard accepts as the start of the upper child. The range may be empty. */
export const splitPoints = (shard: Range): Range => ({ start: shard.start + 2n, end: shard.end - 1n });
