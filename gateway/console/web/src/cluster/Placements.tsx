import { useState } from "preact/hooks";
import { formatNumber } from "../lib/format";
import { usePagedPoll } from "../lib/paging";
import { streamHref } from "../lib/router";
import { Badge, Card, FilterInput, Loaded, Pager, Stat, Table, type Column, type Tone } from "../ui";
import { silentNodes, type Cluster, type Label } from "./model";

const conditions = {
  offline: { text: "Offline", tone: "bad" },
  "leader-silent": { text: "Leader down", tone: "bad" },
  "below-min-in-sync": { text: "Puts blocked", tone: "bad" },
  "under-replicated": { text: "Under-replicated", tone: "warn" },
  healthy: { text: "Healthy", tone: "good" },
} satisfies Record<string, Label>;

interface Placement {
  stream: string;
  ledger?: string;
  shard: number;
  condition: keyof typeof conditions;
  leader: string;
  inSync: string[];
  outOfSync: string[];
}

export function Placements({ cluster }: { cluster: Cluster }) {
  const [search, setSearch] = useState("");
  const [leader, setLeader] = useState("");
  const { poll, pager } = usePagedPoll<{ total: number; shards: Placement[] }>("cluster/shards", {
    search,
    leader,
  });
  const filters = (
    <>
      <FilterInput label="Filter by stream" value={search} onChange={setSearch} />
      <select aria-label="Leader" value={leader} onChange={(event) => setLeader(event.currentTarget.value)}>
        <option value="">Any leader</option>
        {cluster.nodes.map(({ node }) => (
          <option key={node}>{node}</option>
        ))}
      </select>
    </>
  );
  return (
    <Card title="Shard leaders" actions={filters}>
      <div class="stats">
        <Count label="Shards" count={cluster.shards.total} />
        <Count label="No leader assigned" count={cluster.shards.offline} tone="bad" />
        <Count label="Puts blocked" count={cluster.shards.belowMinInSync} tone="bad" />
        <Count label="Under-replicated" count={cluster.shards.underReplicated} tone="warn" />
      </div>
      <Loaded poll={poll}>
        {({ shards }) => (
          <div>
            <Table
              label="Shards"
              columns={columns(silentNodes(cluster))}
              rows={shards}
              rowKey={(p) => `${p.stream}/${p.shard}`}
              empty={search || leader ? "No shard matches." : "This gateway knows no shards yet."}
            />
            <Pager {...pager} />
          </div>
        )}
      </Loaded>
    </Card>
  );
}

function Count({ label, count, tone }: { label: string; count: number; tone?: Tone }) {
  return <Stat label={label} value={formatNumber(count)} tone={count > 0 ? tone : undefined} />;
}

function columns(silent: string[]): Column<Placement>[] {
  return [
    { title: "Shard", cell: (p) => <ShardCell placement={p} /> },
    { title: "Leader", cell: (p) => <NodeNames nodes={p.leader ? [p.leader] : []} silent={silent} /> },
    { title: "In sync", cell: (p) => <NodeNames nodes={p.inSync} silent={silent} /> },
    { title: "Out of sync", wideOnly: true, cell: (p) => <NodeNames nodes={p.outOfSync} silent={silent} /> },
  ];
}

function ShardCell({ placement: { stream, ledger, shard, condition } }: { placement: Placement }) {
  const { text, tone } = conditions[condition];
  return (
    <div class="row">
      {ledger ? (
        `Internal: ${ledger}`
      ) : (
        <a class="breakable" href={streamHref(stream, "map", { shard: String(shard) })}>
          {stream} / {shard}
        </a>
      )}
      {condition !== "healthy" && <Badge tone={tone}>{text}</Badge>}
    </div>
  );
}

function NodeNames({ nodes, silent }: { nodes: string[]; silent: string[] }) {
  if (nodes.length === 0) return <span class="muted">–</span>;
  return (
    <div class="node-names">
      {nodes.map((node) =>
        silent.includes(node) ? <Badge tone="bad">{node} down</Badge> : <Badge>{node}</Badge>,
      )}
    </div>
  );
}
