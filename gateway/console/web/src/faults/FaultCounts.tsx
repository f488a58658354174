import { formatNumber } from "../lib/format";
import { Table } from "../ui";
import type { FaultStatus } from "./model";

/** Lists the active and ended faults, the newest first, with the calls that each has affected. */
export function FaultCounts({ status }: { status: FaultStatus }) {
  const rows = [...status.faults, ...status.ended].sort((a, b) => b.id - a.id);
  if (rows.length === 0) return null;
  return (
    <Table
      label="Faults and their counts"
      rows={rows}
      rowKey={({ id }) => id}
      pageSize={10}
      columns={[
        { title: "Fault", cell: ({ text }) => <span class="breakable">{text}</span> },
        { title: "State", cell: ({ endedMs }) => (endedMs ? "ended" : "active") },
        { title: "Affected calls", numeric: true, cell: ({ calls }) => formatNumber(calls) },
      ]}
    />
  );
}
