// The parts of the overview that need an unrestricted access key.
import type { Backup, Cluster, Disks } from "../cluster/model";
import { forThisCluster } from "../lib/advice";
import { formatAgo, formatBytes, formatDateTime, formatDuration, plural } from "../lib/format";
import type { Poll } from "../lib/hooks";
import { Badge, Card, Fact, Lead, Loaded, Meter, type Answer } from "../ui";

function forecastOf({ firstFull, fullInSeconds, capacityBytes }: Disks): Answer {
  if (capacityBytes === 0) return { headline: "No broker has reported its disk.", rest: "" };
  if (!firstFull) return { headline: "The disks have enough space", rest: " for the current rates." };
  if (!fullInSeconds) return { headline: `The disk of ${firstFull} is full.`, rest: "" };
  return {
    headline: `The first disk is full in about ${formatDuration(fullInSeconds * 1000)}`,
    rest: `, at the current rates. It belongs to ${firstFull}.`,
  };
}

export function DisksCard({ poll }: { poll: Poll<Cluster> }) {
  return (
    <Card title="Disks" actions={<a href="#/cluster">Show each broker</a>}>
      <Loaded poll={poll}>
        {({ disks }) => (
          <>
            <Lead {...forecastOf(disks)} />
            {disks.capacityBytes > 0 && (
              <Meter share={disks.usedBytes / disks.capacityBytes}>
                {formatBytes(disks.usedBytes)} of {formatBytes(disks.capacityBytes)}, with replicas
              </Meter>
            )}
            {disks.unknown && (
              <p class="tone-warn">This omits {plural(disks.unknown, "broker")} without a report.</p>
            )}
          </>
        )}
      </Loaded>
    </Card>
  );
}

export function BackupsCard({ poll }: { poll: Poll<Cluster> }) {
  return (
    <Card title="Backups">
      <Loaded poll={poll}>
        {({ backups }) =>
          backups.length > 0 ? (
            backups.map((backup) => <Location key={backup.location} {...backup} />)
          ) : (
            <>
              <Lead headline="This cluster has no backups." rest="" />
              <p class="muted">
                To make one, run <code>{forThisCluster("shardstream backup LOCATION")}</code>.
              </p>
            </>
          )
        }
      </Loaded>
    </Card>
  );
}

function When({ ms }: { ms: number }) {
  return (
    <>
      {formatAgo(ms)}, at <time>{formatDateTime(ms)}</time>
    </>
  );
}

function Location({ location, succeededMs, failure, failedMs, failing }: Backup) {
  return (
    <dl class="facts breakable" role="group" aria-label={location}>
      <Fact label="Location">
        <code>{location}</code> {failing && <Badge tone="bad">Failing</Badge>}
      </Fact>
      <Fact label="Last success">{succeededMs ? <When ms={succeededMs} /> : "None"}</Fact>
      <Fact label="Last failure">
        {failedMs && <When ms={failedMs} />}
        <div class={failing ? "tone-bad" : "muted"}>{failure ?? "None"}</div>
      </Fact>
    </dl>
  );
}
