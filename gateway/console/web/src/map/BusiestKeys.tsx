import { useMemo } from "preact/hooks";
import { formatAgo, formatBytes, formatDuration, formatPercent, plural } from "../lib/format";
import { printable } from "../tail/render";
import { Badge, Button, Card, Table } from "../ui";
import type { Shard, Stream } from "./data";
import { busiestFirst, dominantShare, spreadOf, sum, useSample, type Sample, type Spread } from "./sample";

const shownKeys = 5;

export function BusiestKeys({ stream, shard }: { stream: Stream; shard: Shard }) {
  const { data, error, refresh } = useSample(stream, shard);
  return (
    <Card
      title={`Busiest keys of shard ${shard.number}`}
      actions={
        <Button small onClick={refresh}>
          Sample again
        </Button>
      }
    >
      {error && <p class="muted breakable">Cannot sample the records. {error.message}</p>}
      {data ? <Keys stream={stream} sample={data} /> : !error && <p class="muted">Sampling…</p>}
    </Card>
  );
}

function Keys({ stream, sample }: { stream: Stream; sample: Sample }) {
  const spread = useMemo(() => spreadOf(stream, sample), [sample]);
  const total = sum(sample.keys);
  if (total.records === 0) return <p class="muted">The sample found no records.</p>;
  return (
    <>
      {spread && spread.busiest.share >= dominantShare && (
        <p>
          <BusiestKey {...spread} />
        </p>
      )}
      <Table
        label="Busiest keys"
        rows={busiestFirst(stream, sample.keys).slice(0, shownKeys)}
        rowKey={({ key, hash }) => `${hash} ${key}`}
        columns={[
          {
            title: "Partition key",
            cell: ({ key, hash }) => (
              <>
                <KeyName name={key} /> {!hash && <Badge>Not routed by key</Badge>}
              </>
            ),
          },
          { title: "Records", numeric: true, cell: ({ records }) => formatPercent(records / total.records) },
          { title: "Bytes", numeric: true, cell: ({ bytes }) => formatPercent(bytes / (total.bytes || 1)) },
        ]}
      />
      <p class="footnote">
        The sample has {plural(total.records, "record")} ({formatBytes(total.bytes)}) with{" "}
        {plural(sample.keys.length, "key")}. It spans {formatDuration(sample.toMs - sample.fromMs)} and ends{" "}
        {formatAgo(sample.toMs)}.
      </p>
    </>
  );
}

const KeyName = ({ name }: { name: string }) => <code class="breakable">{printable(name)}</code>;

export function BusiestKey({ busiest: { key, share } }: Spread) {
  return (
    <>
      The busiest key, <KeyName name={key} />, causes {formatPercent(share)} of the sampled load.{" "}
      {share >= dominantShare &&
        "A split cannot divide a key. To spread this load, producers must use more keys. "}
    </>
  );
}
