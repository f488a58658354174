import { useEffect, useState } from "preact/hooks";
import { formatDuration, formatNumber } from "../lib/format";
import { Chart } from "../traffic/Chart";
import { Card } from "../ui";
import { type Consumer, type Lag } from "./model";
import { trendOf, type LagPoint, type Trend } from "./trend";

const rangeMs = 15 * 60_000;
const count = { format: formatNumber };

const sentences = {
  measuring: "Measuring the trend…",
  "caught up": "There is no lag.",
  "keeping up": "It is keeping up.",
  stalled: "It is not catching up: its oldest records keep waiting.",
  "falling behind": "It is falling further behind.",
  steady: "It is not catching up: the lag is steady.",
};

interface Props {
  lag: Lag | null;
  /** The time of the measurement, if that can be older than the response. */
  atMs?: number;
  expiresInSeconds?: number | null;
  normalSeconds?: number;
  /** A reported failure overrides the trend, which takes minutes to turn. */
  troubles: Consumer["troubles"];
}

/** Charts the lags that it has been given since the page opened, and states their trend. */
export function LagChart({ lag, atMs, expiresInSeconds, normalSeconds = 5, troubles }: Props) {
  const [points, setPoints] = useState<LagPoint[]>([]);
  useEffect(() => {
    if (!lag) return;
    const nowMs = atMs ?? Date.now();
    setPoints((known) => [
      ...known.filter((p) => p.atMs < nowMs && p.atMs > nowMs - rangeMs),
      { ...lag, atMs: nowMs },
    ]);
  }, [lag]);
  if (!lag || points.length === 0) return null;
  const isBlocked = lag.records > 0 && troubles?.some((t) => t.blocks);
  const trend: Trend = isBlocked ? { state: "stalled" } : trendOf(points, normalSeconds);
  return (
    <Card title="Recent lag" actions={<small class="muted">Since you opened this page</small>}>
      <p>
        <strong>
          {trend.state === "catching up"
            ? `It is catching up, and needs about ${formatDuration(trend.leftMs)}.`
            : sentences[trend.state]}
        </strong>
        {expiresInSeconds != null &&
          ` The oldest unfinished record expires in about ${formatDuration(expiresInSeconds * 1000)}.`}
      </p>
      <Chart
        label="lag"
        atMs={points.map((p) => p.atMs)}
        unit={count}
        rangeMs={rangeMs}
        height={120}
        lines={[{ label: "Unfinished records", values: points.map((p) => p.records), tone: "info" }]}
      />
    </Card>
  );
}
