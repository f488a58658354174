import { formatDateTime, formatNumber } from "../lib/format";
import { Card, Code, Stat } from "../ui";
import type { MappingProgress } from "./model";

export function LastError({ progress: { error, errorMs } }: { progress: MappingProgress }) {
  if (!error) return null;
  return (
    <Card title="Last error">
      <Code label={formatDateTime(errorMs ?? 0)}>{error}</Code>
    </Card>
  );
}

/** A mapping's totals, past error and last failure records. A function can choose these texts. */
export function MappingDetail({ progress }: { progress: MappingProgress }) {
  const { handled, filtered, notJson, discarded, expired, skipped, failureRecords } = progress;
  return (
    <>
      <div class="stats">
        <Stat label="Handled" value={formatNumber(handled)} />
        <Stat
          label="Filtered out"
          value={formatNumber(filtered)}
          hint={notJson > 0 && `${formatNumber(notJson)} not JSON`}
        />
        <Stat
          label="Discarded"
          value={formatNumber(discarded)}
          tone={discarded ? "warn" : undefined}
          hint="out of retries, too old or skipped"
        />
        <Stat
          label="Expired"
          value={formatNumber(expired)}
          tone={expired ? "bad" : undefined}
          hint="before their delivery"
        />
        {skipped > 0 && <Stat label="Skipped" value={formatNumber(skipped)} hint="by rewinds" />}
      </div>
      {!progress.failingShards && <LastError progress={progress} />}
      {failureRecords && (
        <Card title="Last failure records">
          {failureRecords.map(({ shard, atMs, record }) => (
            <Code key={shard} label={`Shard ${shard}, ${formatDateTime(atMs)}`}>
              {record}
            </Code>
          ))}
        </Card>
      )}
    </>
  );
}
