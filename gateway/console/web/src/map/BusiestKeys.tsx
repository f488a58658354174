import { formatAgo, formatBytes, formatDuration, formatNumber, formatPercent, plural } from "../lib/format";
import { printable } from "../tail/render";
import { Badge, Button, Card, Table } from "../ui";
import type { Shard, Stream } from "./data";
import { useSample, type Sample } from "./sample";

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
      {data ? <Keys sample={data} /> : !error && <p class="muted">Sampling…</p>}
    </Card>
  );
}

function Keys({ sample }: { sample: Sample }) {
  if (sample.records === 0) return <p class="muted">The sample found no records.</p>;
  return (
    <>
      {sample.dominated && (
        <p>
          <BusiestKey {...sample} />
        </p>
      )}
      <Table
        label="Busiest keys"
        rows={sample.keys.slice(0, shownKeys)}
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
          { title: "Records", numeric: true, cell: ({ records }) => formatPercent(records / sample.records) },
          { title: "Bytes", numeric: true, cell: ({ bytes }) => formatPercent(bytes / (sample.bytes || 1)) },
        ]}
      />
      <p class="footnote">
        The sample has {formatNumber(sample.sampled)} of {plural(sample.records, "record")} (
        {formatBytes(sample.bytes)}). They span {formatDuration(sample.toMs - sample.fromMs)}, until{" "}
        {formatAgo(sample.toMs)}.
      </p>
    </>
  );
}

const KeyName = ({ name }: { name: string }) => <code class="breakable">{printable(name)}</code>;

export function BusiestKey({ keys: [{ key, share }], dominated }: Sample) {
  return (
    <>
      The busiest key, <KeyName name={key} />, causes {formatPercent(share)} of the load.{" "}
      {dominated && "A split cannot divide a key. To spread this load, producers must use more keys. "}
    </>
  );
}
