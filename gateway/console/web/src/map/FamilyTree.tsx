import { useMemo } from "preact/hooks";
import { formatDateTime, formatTime } from "../lib/format";
import { Label, type LayerProps } from "./Band";
import type { Shard } from "./data";
import { blocksOf, middleOf, outlineOf, spanOf } from "./layout";
import { overlaps } from "./ranges";

const top = 8;
const rowHeight = 36;
/** The lines between parents and children bend in this gap. */
const gap = 16;
const axisX = -10;
/** Lines from narrower parents would blur together. */
const minLinkedWidth = 10;

type Props = LayerProps & { rows: Shard[][] };

/** Tick 0 is the start of the shown history. The shards of row i close at tick i + 1. */
const tickY = (tick: number) => top + tick * rowHeight;
const heightOf = (rows: Shard[][]) => tickY(rows.length) + 26;

/**
 * The shards' lives on a time axis that runs downwards, with one tick per reshard.
 * A closed shard is a box from its creation to its end. An open shard is a line down to the band.
 */
export function FamilyTree({ stream, scale, selected, onSelect, rows }: Props) {
  const lifeOf = useMemo(() => lives(rows), [rows]);
  const tree = useMemo(
    () => <Generations stream={stream} scale={scale} rows={rows} lifeOf={lifeOf} onSelect={onSelect} />,
    [stream.open, scale, rows, onSelect],
  );
  if (rows.length === 0) return null;
  return (
    <svg height={heightOf(rows)}>
      <TimeAxis rows={rows} width={scale.width} />
      {tree}
      {rows.some((row) => row.includes(selected)) && (
        <rect class="map-selection" {...outlineOf(selected, scale)} {...lifeOf(selected)} rx={4} />
      )}
    </svg>
  );
}

type LifeOf = (shard: Shard) => { y: number; height: number };

function lives(rows: Shard[][]): LifeOf {
  const closingTicks = new Map(rows.flatMap((row, i) => row.map((shard) => [shard.number, i + 1])));
  return ({ number, parents = [] }) => {
    const created = Math.max(0, ...parents.map((parent) => closingTicks.get(parent) ?? 0));
    const closed = closingTicks.get(number);
    const y = tickY(created) + gap / 2;
    return { y, height: (closed ? tickY(closed) - gap / 2 : heightOf(rows)) - y };
  };
}

function TimeAxis({ rows, width }: { rows: Shard[][]; width: number }) {
  const labels = ["earlier", ...rows.map(([shard]) => timeLabel(shard.closedMs!))];
  return (
    <>
      <path class="map-time" d={`M${axisX} ${top}V${heightOf(rows)}m-4 -6l4 6l4 -6`} />
      <text class="map-axis" x={axisX - 8} y={heightOf(rows) + 4} text-anchor="end">
        now
      </text>
      {labels.map((label, tick) => (
        <g class="map-axis" transform={`translate(${axisX} ${tickY(tick)})`}>
          {tick > 0 && <path class="map-grid" d={`M0 0H${width - axisX}`} />}
          {tick > 0 && <circle r={2.5} />}
          <text x={-8} y={4} text-anchor="end">
            {label}
          </text>
        </g>
      ))}
    </>
  );
}

function Generations({
  stream,
  scale,
  onSelect,
  rows,
  lifeOf,
}: Omit<Props, "selected"> & { lifeOf: LifeOf }) {
  const ends = new Map<number, { x: number; y: number }>();
  const links: string[] = [];
  for (const shard of [...rows.flat(), ...stream.open]) {
    if (!overlaps(shard, scale.view)) continue;
    const span = spanOf(shard, scale);
    const x = middleOf(span);
    const { y, height } = lifeOf(shard);
    const parents = (shard.parents ?? []).flatMap((number) => ends.get(number) ?? []);
    const wide = span.width >= minLinkedWidth;
    for (const from of parents) links.push(`M${from.x} ${from.y}C${from.x} ${y} ${x} ${from.y} ${x} ${y}`);
    if (!shard.closedMs && (wide || parents.length > 0)) links.push(`M${x} ${y}v${height}`);
    if (wide) ends.set(shard.number, { x, y: y + height });
  }
  return (
    <>
      <path class="map-links" d={links.join("")} />
      {rows
        .flatMap((row) => blocksOf(row, scale))
        .map((block) => {
          const [shard] = block.shards;
          const life = lifeOf(shard);
          return (
            <g key={shard.number} class="map-closed" onClick={() => onSelect(shard)}>
              <title>
                Shard {shard.number} closed at {formatDateTime(shard.closedMs!)}
              </title>
              <rect x={block.x + 1.5} width={block.width - 3} {...life} rx={4} />
              <Label
                block={block}
                y={life.y + life.height / 2 + 4}
                choices={[`Shard ${shard.number} · closed`, `Shard ${shard.number}`, `${shard.number}`]}
              />
            </g>
          );
        })}
    </>
  );
}

function timeLabel(ms: number) {
  const date = new Date(ms);
  return date.toDateString() === new Date().toDateString()
    ? formatTime(ms)
    : date.toLocaleDateString("en", { month: "short", day: "numeric" });
}
