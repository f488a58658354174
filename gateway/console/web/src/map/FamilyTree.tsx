import { useMemo } from "preact/hooks";
import { formatDateTime, formatTime } from "../lib/format";
import { Label, type LayerProps } from "./Band";
import type { Shard } from "./data";
import { blocksOf, middleOf, outlineOf, spanOf, type Span } from "./layout";
import { overlaps } from "./ranges";

const shardHeight = 20;
const gap = 18;
const rowHeight = shardHeight + gap;
/** Lines from narrower parents would blur together. */
const minLinkedWidth = 10;

type Props = LayerProps & { rows: Shard[][] };
type Placed = Span & { y: number };

/** The closed shards above their children. Time runs downwards, one row per reshard. */
export function FamilyTree({ stream, scale, selected, onSelect, rows }: Props) {
  const tree = useMemo(
    () => <Generations stream={stream} scale={scale} rows={rows} onSelect={onSelect} />,
    [stream.open, scale, rows, onSelect],
  );
  if (rows.length === 0) return null;
  const selectedRow = rows.findIndex((row) => row.includes(selected));
  return (
    <svg height={rows.length * rowHeight}>
      {tree}
      {selectedRow >= 0 && (
        <rect
          class="map-selection"
          {...outlineOf(selected, scale)}
          y={selectedRow * rowHeight}
          height={shardHeight}
          rx={4}
        />
      )}
    </svg>
  );
}

function Generations({ stream, scale, onSelect, rows }: Omit<Props, "selected">) {
  const placed = new Map<number, Placed>();
  const links: string[] = [];
  [...rows, stream.open].forEach((row, i) => {
    for (const shard of row.filter((shard) => overlaps(shard, scale.view))) {
      const child = { ...spanOf(shard, scale), y: i * rowHeight };
      placed.set(shard.number, child);
      for (const number of shard.parents ?? []) {
        const parent = placed.get(number);
        if (parent && parent.width >= minLinkedWidth) links.push(link(parent, child));
      }
    }
  });
  return (
    <>
      <path class="map-links" d={links.join("")} />
      {rows.map((row, i) => (
        <g key={row[0].number} transform={`translate(0 ${i * rowHeight})`}>
          <text class="map-axis" x={-8} y={14} text-anchor="end">
            {timeLabel(row[0].closedMs!)}
          </text>
          <path class="map-grid" d={`M0 ${shardHeight / 2}H${scale.width}`} />
          {blocksOf(row, scale).map((block) => {
            const [shard] = block.shards;
            return (
              <g key={shard.number} class="map-closed" onClick={() => onSelect(shard)}>
                <title>
                  Shard {shard.number} closed at {formatDateTime(shard.closedMs!)}
                </title>
                <rect x={block.x + 1.5} width={block.width - 3} height={shardHeight} rx={4} />
                <Label block={block} y={14} choices={[`Shard ${shard.number} closed`, `${shard.number}`]} />
              </g>
            );
          })}
        </g>
      ))}
    </>
  );
}

/** Returns a path that runs down the narrower shard's range, where it crosses no other shard. */
function link(parent: Placed, child: Placed) {
  const [from, to] = [middleOf(parent), middleOf(child)];
  const top = parent.y + shardHeight;
  const bend = child.width < parent.width ? top : child.y - gap;
  return `M${from} ${top}V${bend}C${from} ${bend + gap} ${to} ${bend} ${to} ${bend + gap}V${child.y}`;
}

function timeLabel(ms: number) {
  const date = new Date(ms);
  return date.toDateString() === new Date().toDateString()
    ? formatTime(ms)
    : date.toLocaleDateString("en", { month: "short", day: "numeric" });
}
