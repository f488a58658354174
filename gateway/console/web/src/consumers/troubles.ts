// The server decides which consumers need attention. The console only shows its verdict.
import { capitalize } from "../lib/format";
import type { Answer, Tone } from "../ui";

/** See lag.Level in admin/lag. */
type Level = "info" | "notice" | "warning" | "error";

/** See lag.Trouble in admin/lag. */
export interface Trouble {
  reason: string;
  level: Level;
  what: string;
  do: string;
  detail?: string;
  attention?: boolean;
  /** The lag can't fall while the trouble lasts. */
  blocks?: boolean;
}

export const toneOf = ({ level }: Trouble): Tone => (level === "error" ? "bad" : "warn");

const badges: Record<string, string> = {
  "at-risk": "About to lose records",
  discarded: "Discarded records",
  dropped: "Dropped values",
  expired: "Lost records",
  "filters-all": "All filtered out",
};

export const badgeOf = ({ reason }: Trouble) => badges[reason] ?? capitalize(reason.replaceAll("-", " "));

/** Describes the first trouble with its remedy. subject is like "This queue". */
export function explainFirst(subject: string, troubles: Trouble[] | null = []): Answer | undefined {
  const first = troubles?.[0];
  if (!first) return undefined;
  const rest = first.detail ? `: ${first.detail} (${first.do}).` : `: ${first.do}.`;
  return { headline: `${subject} ${first.what}`, rest };
}
