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
  lagSeconds: number;
  errorSinceMs?: number;
  gaps: number;
  lastGaps?: Gap[];
  tables: CopiedTable[];
  troubles?: Consumer["troubles"];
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
  error?: string;
}

/** Polls the mirrors that the key may see, by stream. After a failed poll, each has that failure as its problem. */
export function useMirrors(needed = true) {
  // The route of one mirror would fail at each poll of an ordinary stream, and for the names "." and "..".
  const { data, error } = usePoll<{ mirrors?: Mirror[] }>(needed ? "mirrors" : null, 3000);
  return new Map(data?.mirrors?.map((m) => [m.stream, { ...m, problem: error?.message ?? m.problem }]));
}

/** Whether the stream of the page is a mirror, which refuses puts, reshards and changes of capacity. */
export const IsMirror = createContext(false);
export const useIsMirror = () => useContext(IsMirror);
