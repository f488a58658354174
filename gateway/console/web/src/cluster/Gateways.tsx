import { Card, Table, type Column } from "../ui";
import type { Gateway } from "./model";

function paths({ cannotReach }: Gateway) {
  if (cannotReach.length === 0) return "Reaches all running brokers";
  return cannotReach.map(({ node, relay }) => (
    <div class="tone-warn">{relay ? `Reaches ${node} through ${relay}` : `Can't reach ${node}`}</div>
  ));
}

const columns: Column<Gateway>[] = [
  { title: "Gateway", cell: ({ name }) => <div class="client-text">{name}</div> },
  { title: "Network", cell: paths },
  { title: "Version", wideOnly: true, cell: ({ version }) => version },
];

export function Gateways({ gateways }: { gateways: Gateway[] }) {
  // After a restart, a gateway's name appears twice for a few seconds.
  const rowKey = (gateway: Gateway) => gateways.indexOf(gateway);
  return (
    <Card title="Gateways">
      <Table label="Gateways" columns={columns} rows={gateways} rowKey={rowKey} />
    </Card>
  );
}
