import { byRange, type Shard } from "./data";
import { clamp, overlaps, positionIn, type Range } from "./ranges";

/** Maps the visible hash keys to a width in pixels. */
export interface Scale {
  view: Range;
  width: number;
}

export interface Span {
  x: number;
  width: number;
}

/** One shard, or neighbours that are too narrow to draw apart. */
export interface Block extends Span {
  shards: Shard[];
}

const minWidth = 5;
const snap = (x: number) => Math.floor(x / minWidth) * minWidth;

export const middleOf = (span: Span) => span.x + span.width / 2;

export function spanOf(range: Range, scale: Scale): Span {
  const xOf = (key: bigint) => clamp(positionIn(scale.view, key), 0, 1) * scale.width;
  const x = Math.min(xOf(range.start), scale.width - minWidth);
  return { x, width: Math.max(minWidth, xOf(range.end + 1n) - x) };
}

/**
 * Returns the blocks for shards that are sorted by range. The screen's width bounds the number of blocks.
 * Narrow blocks come last, so that wide neighbours do not cover them.
 */
export function blocksOf(shards: Shard[], scale: Scale): Block[] {
  const wide: Block[] = [];
  const narrow = new Map<number, Block>();
  for (const shard of shards) {
    if (!overlaps(shard, scale.view)) continue;
    const span = spanOf(shard, scale);
    const x = snap(span.x);
    if (span.width > minWidth) wide.push({ ...span, shards: [shard] });
    else if (narrow.has(x)) narrow.get(x)!.shards.push(shard);
    else narrow.set(x, { x, width: minWidth, shards: [shard] });
  }
  return [...wide, ...narrow.values()];
}

/** Returns the closed shards in rows, oldest first. A row's shards closed in the same second, and none is another's parent. */
export function generationsOf(shards: Shard[]): Shard[][] {
  const second = (shard: Shard) => Math.floor(shard.closedMs! / 1000);
  const rows: Shard[][] = [];
  const lastRow = new Set<number>();
  for (const shard of shards.filter((shard) => shard.closedMs).sort((a, b) => a.closedMs! - b.closedMs!)) {
    const row = rows.at(-1);
    if (row && second(row[0]) === second(shard) && !shard.parents?.some((parent) => lastRow.has(parent))) {
      row.push(shard);
    } else {
      rows.push([shard]);
      lastRow.clear();
    }
    lastRow.add(shard.number);
  }
  return rows.map((row) => row.sort(byRange));
}

/** Returns the span of a selection's outline, which leaves a narrow shard's block visible. */
export function outlineOf(range: Range, scale: Scale): Span {
  const span = spanOf(range, scale);
  return span.width > minWidth ? span : { x: snap(span.x) - 2, width: minWidth + 4 };
}
