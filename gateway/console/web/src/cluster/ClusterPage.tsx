import { forThisCluster } from "../lib/advice";
import { BreakIt } from "../faults/BreakIt";
import { capitalize, formatBytes, formatDuration, formatNumber } from "../lib/format";
import { Age, Badge, Card, Lead, Loaded, Notice, PageHeader, Table, type Column } from "../ui";
import { Gateways } from "./Gateways";
import { useCluster } from "./HealthBadge";
import { healthLabel, remediesFirst, shortenShardIds, verdict, type Finding, type Move } from "./model";
import { Nodes } from "./Nodes";
import { Placements } from "./Placements";
import "./cluster.css";

export function ClusterPage() {
  const poll = useCluster();
  return (
    <>
      <PageHeader title="Cluster">
        <Age ms={poll.data?.ageMs} />
      </PageHeader>
      <Loaded poll={poll}>
        {(cluster) => (
          <>
            {poll.error ? (
              <Notice tone="bad" title="The cluster's health is unknown">
                Check the gateway at {location.host}. Meanwhile, open the console of another gateway, or run{" "}
                <code>{forThisCluster("shardstream cluster status")}</code>.
              </Notice>
            ) : (
              <div role="status">
                <Lead {...verdict(cluster)} tone={healthLabel(cluster).tone} />
              </div>
            )}
            {/* Findings come and go with each fault, and must not move the buttons. */}
            <BreakIt />
            {cluster.findings.length > 0 && <Findings findings={cluster.findings} />}
            <Nodes nodes={cluster.nodes} />
            {!!cluster.gateways?.length && <Gateways gateways={cluster.gateways} />}
            {cluster.moves.length > 0 && <Moves moves={cluster.moves} />}
            <Placements cluster={cluster} />
          </>
        )}
      </Loaded>
    </>
  );
}

const severityTones = { critical: "bad", warning: "warn", note: "info" } as const;

function Findings({ findings }: { findings: Finding[] }) {
  return (
    <Card title="Findings">
      <ul class="findings">
        {remediesFirst(findings).map((finding) => (
          <li>
            <Badge tone={severityTones[finding.severity]}>{capitalize(finding.severity)}</Badge>
            <div>
              <p>{capitalize(shortenShardIds(finding.what))}</p>
              {finding.do && (
                <p>
                  <span class="muted">What to do:</span> <strong>{finding.do}</strong>
                </p>
              )}
            </div>
          </li>
        ))}
      </ul>
    </Card>
  );
}

const moveTitle = ({ kind, node }: Move) => capitalize(node ? `${kind} of ${node}` : kind);

function timeLeft({ blocked, secondsLeft }: Move) {
  if (blocked.length > 0) return <span class="tone-warn">Blocked: {blocked.join("; ")}</span>;
  return secondsLeft < 0 ? "not known yet" : `about ${formatDuration(secondsLeft * 1000)}`;
}

const moveColumns: Column<Move>[] = [
  { title: "Move", cell: moveTitle },
  { title: "Time left", cell: timeLeft },
  { title: "Replicas left", numeric: true, wideOnly: true, cell: (move) => formatNumber(move.replicasLeft) },
  { title: "To copy", numeric: true, cell: (move) => formatBytes(move.bytesLeft) },
];

function Moves({ moves }: { moves: Move[] }) {
  return (
    <Card title="Moves in progress">
      <Table label="Moves" columns={moveColumns} rows={moves} rowKey={moveTitle} />
    </Card>
  );
}
