import { useState } from "preact/hooks";
import { EmptyList } from "../access/EmptyList";
import {
  consumerHref,
  formatOldest,
  isStopped,
  lagging,
  titleOf,
  type Consumer,
  type ConsumerListing,
} from "../consumers/model";
import { awsCommand } from "../lib/cli";
import {
  formatByteRate,
  formatBytes,
  formatDuration,
  formatNumber,
  formatPercent,
  formatRate,
  formatWindow,
  plural,
} from "../lib/format";
import { listPauseMs, usePoll, type Poll } from "../lib/hooks";
import { streamHref } from "../lib/router";
import { FormButton } from "../manage/FormDialog";
import { createStream } from "../manage/forms";
import { CredentialsWarnings, PolicyWarnings, usePolicyWarnings } from "../manage/PolicyWarnings";
import { MirrorBadges } from "../mirrors/Mirror";
import { useMirrors, type Mirror } from "../mirrors/model";
import { Badge, Card, Code, FilterInput, Loaded, Meter, PageHeader, Table, type Column } from "../ui";
import { heatTone, hotShare } from "./heat";
import { Problems } from "./Problems";
import { formatReach, reachMs, useSizes, type Measured, type Size } from "./sizes";
import { sizeLimitOf, StateBadge, type StreamSummary } from "./summary";

interface StreamLoad {
  writeBytes: number;
  writeRecords: number;
  totalReadBytes: number;
  throttled: number;
  hottestShard: number;
  hottestShare: number;
  partial?: boolean;
}

interface Loads {
  streams: Record<string, StreamLoad>;
  windowMs: number;
}

type Row = StreamSummary & { load?: StreamLoad; size?: Measured; mirror?: Mirror; consumers: Consumer[] };

export function StreamList() {
  const list = usePoll<{ streams: StreamSummary[] }>("streams", (data) => listPauseMs(data?.streams.length));
  const count = list.data?.streams.length;
  const load = usePoll<Loads>("load", listPauseMs(count));
  const lag = usePoll<ConsumerListing>("consumers", listPauseMs(count, 5000));
  const warnings = usePolicyWarnings();
  const sizes = useSizes();
  const mirrors = useMirrors(true, listPauseMs(count, 3000));
  const consumers = Map.groupBy(lag.data && !lag.error ? lag.data.consumers : [], (c) => c.stream);
  const loads = new Map(load.data && !load.error ? Object.entries(load.data.streams) : []);
  return (
    <>
      <PageHeader title="Streams">
        <FormButton
          variant="primary"
          form={createStream()}
          onDone={({ name }) => location.assign(streamHref(name))}
        />
      </PageHeader>
      <Problems listing={lag} mirrors={[...mirrors.values()]} pauseMs={listPauseMs(count, 5000)} />
      <CredentialsWarnings poll={warnings} />
      <PolicyWarnings poll={warnings} />
      <Loaded poll={list}>
        {({ streams }) =>
          streams.length === 0 ? (
            <NoStreams />
          ) : (
            <Streams
              load={load}
              total={sizes.total}
              rows={streams.map((stream) => ({
                ...stream,
                load: loads.get(stream.name),
                size: sizes.byName.get(stream.name),
                mirror: mirrors.get(stream.name),
                consumers: consumers.get(stream.name) ?? [],
              }))}
            />
          )
        }
      </Loaded>
    </>
  );
}

const columns: Column<Row>[] = [
  { title: "Name", sortBy: (row) => row.name, cell: (row) => <Name {...row} /> },
  {
    title: "Mode",
    wideOnly: true,
    cell: (row) => (row.onDemand ? "On demand" : "Provisioned") + (row.auto ? ", AUTO" : ""),
  },
  {
    title: "Retention",
    numeric: true,
    wideOnly: true,
    cell: (row) =>
      formatDuration(row.retentionHours * 3_600_000) +
      (sizeLimitOf(row) ? `, at most ${formatBytes(row.maxBytes!)}` : ""),
  },
  {
    title: "Oldest record",
    numeric: true,
    wideOnly: true,
    sortBy: ({ size }) => reachMs(size),
    cell: ({ size }) => (size?.oldestMs ? formatReach(size) : "–"),
  },
  {
    title: "Shards",
    numeric: true,
    wideOnly: true,
    sortBy: (row) => row.openShards,
    cell: (row) => formatNumber(row.openShards),
  },
  {
    title: "Records",
    numeric: true,
    wideOnly: true,
    sortBy: ({ size }) => size?.records ?? 0,
    cell: ({ size }) => (size ? formatNumber(size.records) : "–"),
  },
  {
    title: "Size",
    numeric: true,
    sortBy: ({ size }) => size?.bytes ?? 0,
    cell: ({ size }) => (size ? formatBytes(size.bytes) : "–"),
  },
  {
    title: "Put rate",
    numeric: true,
    wideOnly: true,
    sortBy: ({ load }) => load?.writeRecords ?? 0,
    cell: ({ load }) => (load ? formatRate(load.writeRecords) : "–"),
  },
  {
    title: "Write rate",
    numeric: true,
    wideOnly: true,
    sortBy: ({ load }) => load?.writeBytes ?? 0,
    cell: ({ load }) => (load ? formatByteRate(load.writeBytes) : "–"),
  },
  {
    title: "Read rate",
    numeric: true,
    wideOnly: true,
    sortBy: ({ load }) => load?.totalReadBytes ?? 0,
    cell: ({ load }) => (load ? formatByteRate(load.totalReadBytes) : "–"),
  },
  {
    title: "Largest lag",
    numeric: true,
    wideOnly: true,
    sortBy: ({ consumers }) => lagging(consumers)[0]?.lag!.seconds ?? -1,
    cell: (row) => <LargestLag {...row} />,
  },
  {
    title: "Busiest shard",
    numeric: true,
    sortBy: ({ load }) => load?.hottestShare ?? 0,
    cell: (row) => <BusiestShard {...row} />,
  },
];

function Streams({ rows, load, total }: { rows: Row[]; load: Poll<Loads>; total?: Size }) {
  const [search, setSearch] = useState("");
  const found = rows.filter(({ name }) => name.toLowerCase().includes(search.trim().toLowerCase()));
  return (
    <>
      {load.data?.windowMs && !load.error ? (
        <Summary rows={rows} windowMs={load.data.windowMs} />
      ) : (
        <p class="lead muted">{load.error ? "The load is unknown." : "Measuring the load…"}</p>
      )}
      <Card
        title={plural(found.length, "stream")}
        actions={<FilterInput label="Filter streams" value={search} onChange={setSearch} />}
      >
        <Table
          label="Streams"
          columns={columns}
          rows={found}
          rowKey={(row) => row.name}
          sortedBy="Name"
          empty="No stream matches."
        />
        {total && rows.length > 1 && (
          <p class="footnote">
            All streams have {total.partial && "at least "}
            {plural(total.records, "record")} and {formatBytes(total.bytes)}.
          </p>
        )}
      </Card>
    </>
  );
}

function Summary({ rows, windowMs }: { rows: Row[]; windowMs: number }) {
  const loads = rows.flatMap(({ name, load }) => (load ? [{ name, ...load }] : []));
  const idle = `No records have arrived ${formatWindow(windowMs)}. `;
  if (loads.length === 0) return <p class="lead">{idle}</p>;
  const written = loads.reduce((sum, load) => sum + load.writeBytes, 0);
  const top = loads.reduce((a, b) => (b.hottestShare > a.hottestShare ? b : a));
  return (
    <p class="lead">
      {top.hottestShare >= hotShare && (
        <>
          <a
            href={shardHref(top.name, top.hottestShard)}
            class={`tone-${heatTone(top.hottestShare, top.throttled)}`}
          >
            <strong>
              Shard {top.hottestShard} of {top.name} is hot
            </strong>
          </a>
          , at {formatPercent(top.hottestShare)} of its write limit.{" "}
        </>
      )}
      {written > 0 ? `Producers wrote ${formatByteRate(written)} ${formatWindow(windowMs)}. ` : idle}
      {loads.some((load) => load.partial) && "This omits shards whose leader does not respond."}
    </p>
  );
}

const shardHref = (stream: string, shard: number) => streamHref(stream, "map", { shard: String(shard) });

function Name({ name, state, load, size, mirror, consumers, protected: isProtected }: Row) {
  return (
    <div class="row">
      <a class="breakable" href={streamHref(name)}>
        <strong>{name}</strong>
      </a>
      <StateBadge state={state} />
      {mirror && <MirrorBadges mirror={mirror} />}
      {isProtected && <Badge>Protected</Badge>}
      {size?.deletedBy === "size-limit" && <Badge tone="info">At size limit</Badge>}
      {!!load?.throttled && <Badge tone="bad">Throttled</Badge>}
      {consumers.some(isStopped) && <Badge tone="warn">Consumer stopped</Badge>}
      {load?.partial && <Badge tone="warn">Load incomplete</Badge>}
      {size?.partial && <Badge tone="warn">Size incomplete</Badge>}
    </div>
  );
}

function LargestLag({ consumers }: Row) {
  const [worst] = lagging(consumers);
  if (worst)
    return (
      <a href={consumerHref(worst, true)} title={titleOf(worst)}>
        {plural(worst.lag!.records, "record")}, {formatOldest(worst.lag)}
      </a>
    );
  const failed = consumers.find((c) => c.deadLetters);
  if (failed)
    return (
      <a href={consumerHref(failed, true)} title={failed.name}>
        {plural(failed.deadLetters!, "dead letter")}
      </a>
    );
  if (consumers.length === 0) return <span class="muted">–</span>;
  return <>{consumers.every((c) => c.lag && c.unknownShards === 0) ? "Caught up" : "unknown"}</>;
}

function BusiestShard({ name, load }: Row) {
  if (!load?.hottestShare) return <span class="muted">–</span>;
  return (
    <>
      <a class="wide-only" href={shardHref(name, load.hottestShard)}>
        Shard {load.hottestShard}
      </a>
      &ensp;
      <Meter share={load.hottestShare} tone={heatTone(load.hottestShare, load.throttled)}>
        {formatPercent(load.hottestShare)}
      </Meter>
    </>
  );
}

function NoStreams() {
  return (
    <EmptyList noun="streams" title="Create your first stream">
      <p>
        A stream stores records in shards. Each record's partition key selects a shard, and each shard keeps
        its records in order. Create a stream here, or with any Kinesis client:
      </p>
      <Code label="AWS CLI">{awsCommand("CreateStream", { StreamName: "orders", ShardCount: 4 })}</Code>
    </EmptyList>
  );
}
