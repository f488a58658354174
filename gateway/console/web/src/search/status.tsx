import { formatBytes, formatNumber, plural } from "../lib/format";
import { Unreadable } from "../tail/RecordList";
import { ErrorNotice, Meter, Notice } from "../ui";
import type { Progress, Search } from "./useSearch";

export function ScanMeter({ progress }: { progress?: Progress<unknown> }) {
  if (!progress) return null;
  const { done, scanned, scannedBytes, total, shards } = progress;
  const count = done ? plural(scanned, "record") : `${formatNumber(scanned)} of ${plural(total, "record")}`;
  const text = `Read ${count} (${formatBytes(scannedBytes)}) in ${plural(shards, "shard")}.`;
  return (
    <div class="search-progress muted">
      {done ? text : <Meter share={scanned / (total || 1)}>{text}</Meter>}
    </div>
  );
}

/** Lists what a search could not read. */
export function Gaps({ search: { progress, error } }: { search: Search<unknown> }) {
  return (
    <>
      <ErrorNotice error={error} />
      {progress && (
        <Unreadable shards={progress.unreadable}>
          {progress.problem} The search keeps its position, so you can try again.
        </Unreadable>
      )}
      {!!progress?.undecoded && (
        <Notice tone="warn">
          The search could not look into {plural(progress.undecoded, "record")}: the gzip data or the
          aggregate is damaged, too large or packed twice.
        </Notice>
      )}
      {!!progress?.expired && (
        <Notice tone="warn">{plural(progress.expired, "record")} expired before the search got there.</Notice>
      )}
    </>
  );
}
