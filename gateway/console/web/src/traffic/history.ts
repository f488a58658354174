import { api } from "../lib/api";
import { usePoll } from "../lib/hooks";

/** A value is null if it is unknown. */
export type Values = (number | null)[];

type LeaderColumn =
  | "writeBytes"
  | "writeRecords"
  | "readBytes"
  | "fanOutBytes"
  | "otherReadBytes"
  | "throttled"
  | "throttledReads"
  | "commitMs"
  | "readMs"
  | "lagMs";
type GatewayColumn = "putMs" | "getMs" | "failedRecords";

export interface History {
  atMs: number[];
  leaders: Record<LeaderColumn, Values>;
  gateway: Record<GatewayColumn, Values>;
}

export interface StreamHistory extends History {
  openShards: number;
  load: Load;
  shardLoad?: Load;
  windowMs: number;
  /** The load of the history's subject as one point, and the time that it covers. */
  mean: History & { windowMs: number };
}

interface Load {
  hottestShard: number;
  hottestShare: number;
  partial?: boolean;
}

/** With more points, the page starts again from the node's coarser history. */
const maxPoints = 4000;

/** Polls a history, and asks only for the points that the page lacks. */
export function useHistory<T extends History>(path: string, query: Record<string, string> = {}) {
  const address = (afterMs: number) =>
    `${path}?${new URLSearchParams({ ...query, afterMs: String(afterMs) })}`;
  return usePoll<T>(address(0), 1000, async (known, signal) => {
    if (!known || known.atMs.length > maxPoints) return api<T>(address(0), { signal });
    const more = await api<T>(address(known.atMs.at(-1) ?? 0), { signal });
    return {
      ...more,
      atMs: known.atMs.concat(more.atMs),
      leaders: joinColumns(known.leaders, more.leaders),
      gateway: joinColumns(known.gateway, more.gateway),
    };
  });
}

function joinColumns(known: Record<string, Values>, more: Record<string, Values>) {
  return Object.fromEntries(Object.entries(known).map(([name, values]) => [name, values.concat(more[name])]));
}
