import { createContext } from "preact";
import { useContext } from "preact/hooks";
import { Badge, Notice } from "../ui";

/** See streamSummary in gateway/console. */
export interface StreamSummary {
  name: string;
  id: number;
  status: string;
  /** Absent while the stream is simply active. The refusal says why it takes no puts. */
  state?: { label: string; refusal?: string };
  onDemand: boolean;
  auto: boolean;
  openShards: number;
  retentionHours: number;
  maxBytes?: number;
  maxBytesWaits?: boolean;
  protected?: boolean;
  compression: string;
  compressionInUse: string;
}

/** The stream of the page. It is undefined while it loads, and if the key may not describe the stream. */
export const SummaryContext = createContext<StreamSummary | undefined>(undefined);
export const useSummary = () => useContext(SummaryContext);

/** Returns the size limit that is in force. */
export const sizeLimitOf = (stream?: StreamSummary) => (stream?.maxBytesWaits ? undefined : stream?.maxBytes);

export function StateBadge({ state }: Pick<StreamSummary, "state">) {
  return state ? <Badge tone={state.refusal ? "warn" : "info"}>{state.label}</Badge> : null;
}

export function RefusalNotice() {
  const refusal = useSummary()?.state?.refusal;
  return refusal ? <Notice tone="warn">{refusal}</Notice> : null;
}
