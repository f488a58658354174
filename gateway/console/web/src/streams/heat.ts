import type { Tone } from "../ui";

/** A shard is hot from this share of its write limit on. */
export const hotShare = 0.8;

export function heatTone(share: number, throttled = 0): Tone {
  if (share >= 1 || throttled > 0) return "bad";
  return share >= hotShare ? "warn" : "info";
}
