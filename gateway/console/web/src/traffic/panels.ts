import type { History } from "./history";
import { bytesPerSecond, milliseconds, perSecond, type Line, type Unit } from "./plot";

export const shardLimits = { writeBytes: 2 ** 20, writeRecords: 1000, readBytes: 2 ** 21 };

interface Panel {
  title: string;
  note: string;
  unit: Unit;
  limit?: number;
  lines: Line[];
}

/** Returns the charts of a history that covers a number of shards. */
export function panelsOf({ leaders, gateway }: History, shards: number): Panel[] {
  const panels: Panel[] = [
    {
      title: "Bytes written",
      note: "Data and partition keys",
      unit: bytesPerSecond,
      limit: shards * shardLimits.writeBytes,
      lines: [{ label: "Stored", values: leaders.writeBytes, tone: "info" }],
    },
    {
      title: "Records written",
      note: "A KPL aggregate is one record",
      unit: perSecond,
      limit: shards * shardLimits.writeRecords,
      lines: [{ label: "Stored", values: leaders.writeRecords, tone: "info" }],
    },
    {
      title: "Bytes read",
      note: "The limit is for GetRecords",
      unit: bytesPerSecond,
      limit: shards * shardLimits.readBytes,
      lines: [
        { label: "GetRecords", values: leaders.readBytes, tone: "info" },
        { label: "Fan-out", values: leaders.fanOutBytes, tone: "good" },
        { label: "Other readers", values: leaders.otherReadBytes, tone: "warn" },
      ],
    },
    {
      title: "Throttles",
      note: "Rejected by a shard",
      unit: perSecond,
      lines: [
        { label: "Put records", values: leaders.throttled, tone: "bad" },
        { label: "GetRecords calls", values: leaders.throttledReads, tone: "warn" },
      ],
    },
    {
      title: "Put latency",
      note: "Mean",
      unit: milliseconds,
      lines: [
        { label: "Commit", values: leaders.commitMs, tone: "info" },
        { label: "Whole request, this gateway", values: gateway.putMs, tone: "good" },
      ],
    },
    {
      title: "Get latency",
      note: "Mean",
      unit: milliseconds,
      lines: [
        { label: "Log read", values: leaders.readMs, tone: "info" },
        { label: "Whole request, this gateway", values: gateway.getMs, tone: "good" },
      ],
    },
    {
      title: "Put-to-get time",
      note: "Age of each read's oldest record",
      unit: milliseconds,
      lines: [{ label: "Mean", values: leaders.lagMs, tone: "info" }],
    },
    {
      title: "Failed puts",
      note: "Throttles and errors",
      unit: perSecond,
      lines: [{ label: "Records, this gateway", values: gateway.failedRecords, tone: "bad" }],
    },
  ];
  // A shard's history lacks the gateway's columns.
  return panels
    .map((panel) => ({ ...panel, lines: panel.lines.filter((line) => line.values) }))
    .filter((panel) => panel.lines.length > 0);
}
