import uPlot from "uplot";
import { formatByteRate, formatDateTime, formatDuration, formatRate, formatTime } from "../lib/format";
import type { Tone } from "../ui";
import type { Values } from "./history";

export interface Line {
  label: string;
  values: Values;
  tone: Tone;
  /** The legend shows this instead of the latest value. Null means that it is unknown. */
  mean?: number | null;
}

export interface Unit {
  format: (value: number) => string;
  /** The possible distances between two ticks. */
  steps?: number[];
}

export const perSecond: Unit = { format: formatRate };
export const bytesPerSecond: Unit = {
  format: formatByteRate,
  steps: Array.from({ length: 42 }, (_, i) => 2 ** i),
};
export const milliseconds: Unit = {
  format: formatDuration,
  steps: Array.from({ length: 13 }, (_, i) => [1, 2, 5].map((n) => (n * 10 ** i) / 10)).flat(),
};

export interface PlotProps {
  atMs: number[];
  /** A chart's number of lines, unit and height must not change. */
  lines: Line[];
  unit: Unit;
  height?: number;
  rangeMs: number;
  limit?: number;
}

/** Each line of a chart has its own pattern, so that colour is not the only difference. */
export const dashes = [[], [6, 3], [2, 3]];
export const limitDash = [10, 4];

const shortestRangeMs = 30_000;
/** Leaves room for one step of the axis of milliseconds. */
const lowestTop = 0.1;
const dayMs = 86_400_000;
/** Below this share of the limit, the limit stays above the chart, because it would flatten the lines. */
const limitShownFrom = 0.1;

/** Returns options that read the latest props, and the colours of the figure's legend, at each draw. */
export function plotOptions(
  figure: HTMLElement,
  props: () => PlotProps,
  onCursor: (index: number | null) => void,
): uPlot.Options {
  const { lines, unit, height = 150 } = props();
  const style = getComputedStyle(figure);
  const lineColour = (i: number) => getComputedStyle(figure.querySelectorAll("svg")[i]).color;
  const axis: uPlot.Axis = {
    stroke: () => style.color,
    font: `11px ${style.fontFamily}`,
    grid: { stroke: () => style.borderTopColor, width: 1 },
    ticks: { show: false },
  };
  return {
    width: figure.clientWidth,
    height,
    ms: 1,
    padding: [8, 24, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false }, sync: { key: "traffic" } },
    scales: {
      x: { range: () => timeRange(props()) },
      y: { range: (_plot, _min, max) => [0, topOfScale(max, props().limit)] },
    },
    axes: [
      { ...axis, size: 24, space: 85, grid: { show: false }, values: (_plot, times) => timeLabels(times) },
      {
        ...axis,
        size: 68,
        space: 28,
        ...(unit.steps && { incrs: unit.steps }),
        values: (_plot, values) => values.map(unit.format),
      },
    ],
    series: [
      {},
      ...lines.map((_line, i): uPlot.Series => ({
        stroke: () => lineColour(i),
        fill: i === 0 ? () => `color-mix(in srgb, ${lineColour(i)} 10%, transparent)` : undefined,
        width: 1.5,
        dash: inPixels(dashes[i]),
        points: {
          show: false,
          size: 5,
          fill: () => lineColour(i),
          filter: () => lonePoints(props().lines[i].values),
        },
      })),
    ],
    hooks: {
      draw: [(plot) => drawLimit(plot, props().limit, style.color)],
      setCursor: [(plot) => onCursor(plot.cursor.idx ?? null)],
    },
  };
}

const inPixels = (dash: number[]) => dash.map((length) => length * uPlot.pxRatio);

function timeRange({ atMs, rangeMs }: PlotProps): [number, number] {
  const end = atMs.at(-1) ?? Date.now();
  const knownMs = end - (atMs[0] ?? end);
  return [end - Math.max(shortestRangeMs, Math.min(rangeMs, knownMs)), end];
}

function topOfScale(peak: number | null, limit = 0) {
  if (!peak) return 1.1 * (limit || 1);
  return 1.1 * Math.max(lowestTop, peak, peak >= limit * limitShownFrom ? limit : 0);
}

function timeLabels(times: number[]) {
  if (times.at(-1)! - times[0] >= dayMs) return times.map((ms) => formatDateTime(ms).slice(5, -3));
  const wholeMinutes = times.every((ms) => ms % 60_000 === 0);
  return times.map((ms) => (wholeMinutes ? formatTime(ms).slice(0, -3) : formatTime(ms)));
}

/** Returns the indexes of the values between two gaps, which no line would show. */
function lonePoints(values: Values) {
  return [...values.keys()].filter(
    (i) => values[i] != null && values[i - 1] == null && values[i + 1] == null,
  );
}

function drawLimit(plot: uPlot, limit: number | undefined, colour: string) {
  if (!limit || limit > plot.scales.y.max!) return;
  const { ctx, bbox } = plot;
  const y = Math.round(plot.valToPos(limit, "y", true)) + 0.5;
  ctx.save();
  ctx.strokeStyle = colour;
  ctx.lineWidth = uPlot.pxRatio;
  ctx.setLineDash(inPixels(limitDash));
  ctx.beginPath();
  ctx.moveTo(bbox.left, y);
  ctx.lineTo(bbox.left + bbox.width, y);
  ctx.stroke();
  ctx.restore();
}
