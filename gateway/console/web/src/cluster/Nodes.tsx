import { formatAgo, formatBytes, formatNumber, plural } from "../lib/format";
import { Badge, Card } from "../ui";
import { nodeLabel, type ClusterNode } from "./model";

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
            {zones.some(Boolean) && <small class="muted">{zone ? `Zone ${zone}` : "No zone"}</small>}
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
        <dt>Leads</dt>
        <dd>{plural(node.leads, "shard")}</dd>
        <dt>In sync</dt>
        <dd>
          {formatNumber(node.inSync)} of {plural(node.replicas, "replica")}
        </dd>
        <dt>Metadata</dt>
        <dd>{node.raftRole || "–"}</dd>
        <dt>Address</dt>
        <dd>{node.grpcAddress || "–"}</dd>
        {!node.problem ? (
          <>
            <dt>Disk</dt>
            <dd>{formatBytes(Math.max(0, node.diskFreeBytes))} free</dd>
            <dt>Started</dt>
            <dd>{formatAgo(node.startedMs)}</dd>
            <dt>Version</dt>
            <dd>{node.version}</dd>
          </>
        ) : (
          <>
            <dt>Problem</dt>
            <dd class={node.reachable ? "muted" : "tone-bad"}>{node.problem}</dd>
          </>
        )}
      </dl>
    </article>
  );
}
