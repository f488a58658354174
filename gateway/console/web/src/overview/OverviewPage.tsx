import { useState } from "preact/hooks";
import { useSession } from "../access/session";
import { useCluster } from "../cluster/HealthBadge";
import {
  formatByteRate,
  formatBytes,
  formatDateTime,
  formatNumber,
  formatWindow,
  plural,
} from "../lib/format";
import { listPauseMs, usePoll } from "../lib/hooks";
import { replaceQuery, streamHref, useRoute } from "../lib/router";
import {
  Badge,
  Button,
  Card,
  FilterInput,
  Loaded,
  Meter,
  Notice,
  PageHeader,
  Stat,
  Table,
  type Column,
} from "../ui";
import { BackupsCard, DisksCard } from "./ClusterCards";
import "./overview.css";

/** See overviewRow in gateway/console. */
interface Row {
  tenant: string;
  stream?: string;
  streams?: number;
  storedBytes: number;
  storedQuota?: number;
  growthBytes?: number;
  writtenBytes: number;
  readBytes: number;
  writeBytesPerSecond?: number;
  readBytesPerSecond?: number;
}

interface Overview {
  fromMs: number;
  windowMs: number;
  total: Row;
  tenants: Row[];
  streams: Row[];
  partial?: boolean;
}

/** Stands for the streams without a tenant. It is no valid name of a tenant. */
const noTenant = "(none)";
const tenantOf = (row: Row) => row.tenant || noTenant;

function formatGrowth(bytes?: number) {
  if (bytes === undefined) return "–";
  return bytes ? (bytes > 0 ? "+" : "−") + formatBytes(Math.abs(bytes)) : "0 B";
}

export function OverviewPage() {
  const poll = usePoll<Overview>("overview", (data) => listPauseMs(data?.streams.length));
  const { unrestricted } = useSession();
  const cluster = useCluster(listPauseMs(poll.data?.streams.length, 5000), unrestricted);
  return (
    <>
      <PageHeader title="Overview" />
      <Loaded poll={poll}>{(overview) => <Totals {...overview} />}</Loaded>
      {unrestricted && (
        <div class="columns">
          <DisksCard poll={cluster} />
          <BackupsCard poll={cluster} />
        </div>
      )}
      {poll.data && <Tables {...poll.data} />}
    </>
  );
}

function Totals({ total, windowMs, partial }: Overview) {
  const rate = (label: string, bytes = 0) => (
    <Stat
      label={label}
      value={windowMs ? formatByteRate(bytes) : "–"}
      hint={windowMs ? formatWindow(windowMs) : "measuring"}
    />
  );
  return (
    <>
      {partial && <Notice tone="warn">These figures may omit shards whose leader does not respond.</Notice>}
      <div class="stats">
        <Stat
          label="Stored"
          value={formatBytes(total.storedBytes)}
          hint={`one copy of ${plural(total.streams ?? 0, "stream")}`}
        />
        <Stat label="Growth" value={formatGrowth(total.growthBytes)} hint="expected in the next 24 h" />
        {rate("Write rate", total.writeBytesPerSecond)}
        {rate("Read rate", total.readBytesPerSecond)}
      </div>
    </>
  );
}

function figureColumns({ total, windowMs }: Overview): Column<Row>[] {
  const formatRate = windowMs ? formatByteRate : () => "–";
  const figure = (
    title: string,
    valueOf: (row: Row) => number | undefined,
    format: (n: number) => string,
  ) => ({
    title,
    numeric: true,
    wideOnly: true,
    sortBy: (row: Row) => valueOf(row) ?? 0,
    cell: (row: Row) => format(valueOf(row) ?? 0),
  });
  return [
    {
      title: "Stored",
      numeric: true,
      sortBy: (row) => row.storedBytes,
      cell: (row) => <Stored row={row} total={total} />,
    },
    {
      title: "Growth in 24 h",
      numeric: true,
      sortBy: (row) => row.growthBytes ?? 0,
      cell: (row) => formatGrowth(row.growthBytes),
    },
    figure("Write rate", (row) => row.writeBytesPerSecond, formatRate),
    figure("Read rate", (row) => row.readBytesPerSecond, formatRate),
    figure("Written", (row) => row.writtenBytes, formatBytes),
    figure("Read", (row) => row.readBytes, formatBytes),
  ];
}

function Stored({ row, total }: { row: Row; total: Row }) {
  return (
    <div class="overview-stored">
      <Meter share={row.storedBytes / (total.storedBytes || 1)}>{formatBytes(row.storedBytes)}</Meter>
    </div>
  );
}

const tenantColumns: Column<Row>[] = [
  {
    title: "Tenant",
    sortBy: tenantOf,
    cell: (row) => (
      <>
        <a class="breakable" href={`#/overview?${new URLSearchParams({ tenant: tenantOf(row) })}`}>
          <strong>{tenantOf(row)}</strong>
        </a>{" "}
        {row.storedQuota && <small class="muted">may store {formatBytes(row.storedQuota)}</small>}
      </>
    ),
  },
  {
    title: "Streams",
    numeric: true,
    wideOnly: true,
    sortBy: (row) => row.streams ?? 0,
    cell: (row) => formatNumber(row.streams ?? 0),
  },
];

const streamColumn: Column<Row> = {
  title: "Stream",
  sortBy: (row) => row.stream!,
  cell: ({ stream, streams }) =>
    streams ? (
      <a class="breakable" href={streamHref(stream!)}>
        <strong>{stream}</strong>
      </a>
    ) : (
      <span class="breakable">
        {stream} <Badge>Only traffic</Badge>
      </span>
    ),
};

const ownerColumn: Column<Row> = { title: "Tenant", wideOnly: true, sortBy: tenantOf, cell: tenantOf };

function Tables(overview: Overview) {
  const { tenants, streams, fromMs } = overview;
  const figures = figureColumns(overview);
  const tenant = useRoute().query.get("tenant");
  const [search, setSearch] = useState("");
  const found = streams
    .filter((row) => !tenant || tenantOf(row) === tenant)
    .filter((row) => row.stream!.toLowerCase().includes(search.trim().toLowerCase()));
  const filters = (
    <>
      {tenant && (
        <Button small onClick={() => replaceQuery({ tenant: "" })}>
          Show all tenants
        </Button>
      )}
      <FilterInput label="Filter streams" value={search} onChange={setSearch} />
    </>
  );
  return (
    <>
      {tenants.length > 0 && (
        <Card title="By tenant">
          <Table
            label="Tenants"
            columns={[...tenantColumns, ...figures]}
            rows={tenants}
            rowKey={tenantOf}
            sortedBy="Stored"
            pageSize={10}
          />
        </Card>
      )}
      <Card title={tenant ? `By stream, for ${tenant}` : "By stream"} actions={filters}>
        <Table
          label="Streams"
          columns={[streamColumn, ...(tenants.length > 0 ? [ownerColumn] : []), ...figures]}
          rows={found}
          rowKey={(row) => `${row.tenant}/${row.stream}`}
          sortedBy="Stored"
          empty={streams.length > 0 ? "No stream matches." : "No streams."}
        />
      </Card>
      <p class="footnote">
        Growth assumes the rate of up to the last 15 minutes, and allows for retention periods and size
        limits. Written and Read count from <time>{formatDateTime(fromMs)}</time>, for the caller's tenant. So
        a stream that is deleted, or that another tenant owns, can have a row with only traffic.
      </p>
    </>
  );
}
