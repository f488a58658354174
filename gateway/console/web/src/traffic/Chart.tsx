import { useEffect, useRef, useState } from "preact/hooks";
import uPlot from "uplot";
import "uplot/dist/uPlot.min.css";
import { formatTime } from "../lib/format";
import type { Tone } from "../ui";
import { dashes, limitDash, plotOptions, type Line, type PlotProps } from "./plot";
import "./traffic.css";

const noCursor = -10; // uPlot hides a cursor at a negative position
const arrowSteps: Record<string, number> = { ArrowLeft: -1, ArrowRight: 1 };

/** A live chart. Its legend states the means or the latest values, or those at the cursor, which all charts share. */
export function Chart(props: PlotProps & { label: string }) {
  const { label, atMs, lines, unit, limit, rangeMs } = props;
  const figure = useRef<HTMLElement>(null);
  const area = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot>(null);
  const latest = useRef(props);
  latest.current = props;
  const [cursor, setCursor] = useState<number | null>(null);
  const index = Math.min(cursor ?? Infinity, atMs.length - 1);

  useEffect(() => {
    const options = plotOptions(figure.current!, () => latest.current, setCursor);
    const created = new uPlot(options, dataOf(latest.current), area.current!);
    plot.current = created;
    const sizes = new ResizeObserver(([{ contentRect }]) => {
      created.setCursor({ left: noCursor, top: 0 });
      created.setSize({ width: contentRect.width, height: options.height });
    });
    sizes.observe(area.current!);
    const stopWatching = watchTheme(() => created.redraw());
    return () => {
      stopWatching();
      sizes.disconnect();
      created.destroy();
    };
  }, []);
  useEffect(() => plot.current!.setData(dataOf(props)), [atMs.at(-1), atMs.length, rangeMs, limit]);

  function figureOf({ values, mean }: Line) {
    const value = cursor === null && mean !== undefined ? mean : values[index];
    return value == null ? "–" : unit.format(value);
  }

  function moveCursor(event: KeyboardEvent) {
    const ms = atMs[Math.min(index + arrowSteps[event.key], atMs.length - 1)];
    if (ms >= plot.current!.scales.x.min!) {
      event.preventDefault();
      setCursors(ms);
    }
  }

  return (
    <figure class="chart" ref={figure}>
      <figcaption>
        {lines.map((line, i) => (
          <LegendItem label={line.label} tone={line.tone} dash={dashes[i]} value={figureOf(line)} />
        ))}
        {!!limit && (
          <LegendItem label="AWS limit" tone="neutral" dash={limitDash} value={unit.format(limit)} />
        )}
      </figcaption>
      <div
        ref={area}
        class="chart-area"
        tabIndex={0}
        role="group"
        aria-label={`Chart of ${label}. The arrow keys move through time.`}
        onKeyDown={moveCursor}
        onBlur={() => setCursors(null)}
      />
      {cursor !== null && index >= 0 && <time>{formatTime(atMs[index])}</time>}
    </figure>
  );
}

function LegendItem({
  label,
  tone,
  dash,
  value,
}: {
  label: string;
  tone: Tone;
  dash: number[];
  value: string;
}) {
  return (
    <div>
      <small>
        <svg class={`tone-${tone}`} width={18} height={8} aria-hidden="true">
          <path d="M0 4H18" stroke="currentColor" stroke-width={2} stroke-dasharray={dash.join(" ")} />
        </svg>{" "}
        {label}
      </small>{" "}
      <strong>{value}</strong>
    </div>
  );
}

const dataOf = ({ atMs, lines }: PlotProps): uPlot.AlignedData => [atMs, ...lines.map((line) => line.values)];

function setCursors(ms: number | null) {
  for (const plot of uPlot.sync("traffic").plots) {
    plot.setCursor({ left: ms === null ? noCursor : plot.valToPos(ms, "x"), top: 0 });
  }
}

function watchTheme(changed: () => void) {
  const system = matchMedia("(prefers-color-scheme: dark)");
  const chosen = new MutationObserver(changed);
  system.addEventListener("change", changed);
  chosen.observe(document.documentElement, { attributeFilter: ["data-theme"] });
  return () => {
    system.removeEventListener("change", changed);
    chosen.disconnect();
  };
}
