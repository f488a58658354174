import { createContext } from "preact";
import { useContext } from "preact/hooks";
import type { Consumer } from "../consumers/model";
import { usePoll } from "../lib/hooks";

export interface Mirror {
  stream: string;
  source: string;
  role: string;
  state: "CREATING" | "COPYING" | "BROKEN" | "PROMOTING";
  /** Why the status is unknown. The figures mean nothing then. */
  problem?: string;
  gateway?: string;
  /** Bytes a second for each shard. Absent for the default, and -1 for no limit. */
  shardRate?: number;
  lagSeconds: number;
  lagIsUnknown?: boolean;
  sourceIsMirror?: boolean;
  errorSinceMs?: number;
  gaps: number;
  lastGaps?: Gap[];
  tables: CopiedTable[];
  troubles?: Consumer["troubles"];
  standbys?: Standby[];
  lacks?: Lack[];
  /** Why the list of lacks may be incomplete. */
  lacksUnknown?: string;
  coverage?: Coverage;
}

export interface Standby {
  kind: string;
  name: string;
  followedMs: number;
  ageSeconds: number;
  carried?: "pending" | "complete" | "partial";
  error?: string;
}

export interface Lack {
  kind: string;
  name?: string;
  fix: string;
}

export interface Coverage {
  atMs: number;
  count: number;
  streams?: string[];
  error?: string;
  partial?: boolean;
  fix?: string;
}

export interface Gap {
  shard: string;
  after?: string;
  before?: string;
  atMs: number;
}

export interface CopiedTable {
  name: string;
  released: boolean;
  ageSeconds: number;
  scannedMs: number;
  items: number;
  unmirrored?: string[];
  error?: string;
}

/** Polls the mirrors that the key may see, by stream. After a failed poll, each has that failure as its problem. */
export function useMirrors(needed = true, pauseMs = 3000) {
  // The route of one mirror would fail at each poll of an ordinary stream, and for the names "." and "..".
  const { data, error } = usePoll<{ mirrors?: Mirror[] }>(needed ? "mirrors" : null, pauseMs);
  return new Map(data?.mirrors?.map((m) => [m.stream, { ...m, problem: error?.message ?? m.problem }]));
}

/** Whether the stream of the page is a mirror, which refuses puts, reshards and changes of capacity. */
export const IsMirror = createContext(false);
export const useIsMirror = () => useContext(IsMirror);
