import type { History, StreamHistory, Values } from "./history";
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
export function panelsOf({ mean, ...history }: StreamHistory, shards: number): Panel[] {
  const line = (values: Values, means?: Values) => ({ values, mean: mean.windowMs ? means?.[0] : null });
  const leaders = (name: keyof History["leaders"]) => line(history.leaders[name], mean.leaders[name]);
  const gateway = (name: keyof History["gateway"]) => line(history.gateway[name], mean.gateway[name]);
  const panels: Panel[] = [
    {
      title: "Bytes written",
      note: "Data and partition keys",
      unit: bytesPerSecond,
      limit: shards * shardLimits.writeBytes,
      lines: [{ label: "Stored", ...leaders("writeBytes"), tone: "info" }],
    },
    {
      title: "Records written",
      note: "A KPL aggregate is one record",
      unit: perSecond,
      limit: shards * shardLimits.writeRecords,
      lines: [{ label: "Stored", ...leaders("writeRecords"), tone: "info" }],
    },
    {
      title: "Bytes read",
      note: "The limit is for GetRecords",
      unit: bytesPerSecond,
      limit: shards * shardLimits.readBytes,
      lines: [
        { label: "GetRecords", ...leaders("readBytes"), tone: "info" },
        { label: "Fan-out", ...leaders("fanOutBytes"), tone: "good" },
        { label: "Other readers", ...leaders("otherReadBytes"), tone: "warn" },
      ],
    },
    {
      title: "Throttles",
      note: "Rejected by a shard",
      unit: perSecond,
      lines: [
        { label: "Put records", ...leaders("throttled"), tone: "bad" },
        { label: "GetRecords calls", ...leaders("throttledReads"), tone: "warn" },
      ],
    },
    {
      title: "Put latency",
      note: "Mean",
      unit: milliseconds,
      lines: [
        { label: "Commit", ...leaders("commitMs"), tone: "info" },
        { label: "Whole request, this gateway", ...gateway("putMs"), tone: "good" },
      ],
    },
    {
      title: "Get latency",
      note: "Mean",
      unit: milliseconds,
      lines: [
        { label: "Log read", ...leaders("readMs"), tone: "info" },
        { label: "Whole request, this gateway", ...gateway("getMs"), tone: "good" },
      ],
    },
    {
      title: "Put-to-get time",
      note: "Age of each read's oldest record",
      unit: milliseconds,
      lines: [{ label: "Mean", ...leaders("lagMs"), tone: "info" }],
    },
    {
      title: "Failed puts",
      note: "Throttles and errors",
      unit: perSecond,
      lines: [{ label: "Records, this gateway", ...gateway("failedRecords"), tone: "bad" }],
    },
  ];
  // A shard's history lacks the gateway's columns.
  return panels
    .map((panel) => ({ ...panel, lines: panel.lines.filter((line) => line.values) }))
    .filter((panel) => panel.lines.length > 0);
}
