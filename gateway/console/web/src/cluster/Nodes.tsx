import { formatAgo, formatBytes, formatDuration, formatNumber, formatPercent, plural } from "../lib/format";
import { Badge, Card, Fact } from "../ui";
import { nodeLabel, type ClusterNode, type NodeDisk } from "./model";

const raftRoles: Record<string, string> = {
  leader: "Raft leader",
  voter: "voter",
  nonvoter: "non-voter",
};

export function Nodes({ nodes }: { nodes: ClusterNode[] }) {
  if (nodes.length === 0) return null;
  const zones = [...new Set(nodes.map((n) => n.zone))].sort();
  const versions = new Set(nodes.filter((n) => n.reachable).map((n) => n.version));
  return (
    <Card
      title="Nodes"
      actions={versions.size > 1 && <Badge tone="info">{versions.size} different versions</Badge>}
    >
      <div class="node-grid">
        {zones.map((zone) => (
          <div key={zone} class="zone">
            {zones.some(Boolean) && (
              <small class="muted">{zone ? `Availability zone: ${zone}` : "No zone"}</small>
            )}
            <div class="node-grid">
              {nodes
                .filter((n) => n.zone === zone)
                .map((n) => (
                  <NodeTile key={n.node} node={n} />
                ))}
            </div>
          </div>
        ))}
      </div>
    </Card>
  );
}

function NodeTile({ node }: { node: ClusterNode }) {
  const { text, tone } = nodeLabel(node);
  return (
    <article class={`node-tile ${node.reachable ? "" : "down"}`} aria-label={node.node}>
      <header class="row spread">
        <h3>{node.node}</h3>
        <Badge tone={tone}>{text}</Badge>
      </header>
      <dl class="facts">
        <Fact label="Leads">{plural(node.leads, "shard")}</Fact>
        <Fact label="In sync">
          {formatNumber(node.inSync)} of {plural(node.replicas, "replica")}
        </Fact>
        <Fact label="Metadata">{raftRoles[node.raftRole] ?? "–"}</Fact>
        <Fact label="Address">{node.grpcAddress || "–"}</Fact>
        {!node.problem ? (
          <>
            <Fact label="Disk">{formatBytes(Math.max(0, node.diskFreeBytes))} free</Fact>
            {node.disk && <DiskFacts disk={node.disk} />}
            <Fact label="Started">{formatAgo(node.startedMs)}</Fact>
            <Fact label="Version">{node.version}</Fact>
          </>
        ) : (
          <Fact label="Problem">
            <span class={node.reachable ? "muted" : "tone-bad"}>{node.problem}</span>
          </Fact>
        )}
      </dl>
    </article>
  );
}

function DiskFacts({ disk }: { disk: NodeDisk }) {
  const usage = Math.min(1, Math.max(1, disk.usedBytes) / disk.capacityBytes);
  const forecast = disk.fullInSeconds
    ? `in about ${formatDuration(disk.fullInSeconds * 1000)}`
    : "not at the current rate";
  return (
    <>
      <Fact label="Usage">
        {formatPercent(usage)} of {formatBytes(disk.capacityBytes)}
      </Fact>
      <Fact label="Full">{usage < 1 ? forecast : "now"}</Fact>
      <Fact label="Filled by">
        {disk.streams.map((s) => `${s.name} (${formatBytes(s.bytes)})`).join(", ") || "–"}
      </Fact>
    </>
  );
}
