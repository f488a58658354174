import { useState } from "preact/hooks";
import {
  formatByteRate,
  formatDateTime,
  formatPercent,
  formatTime,
  formatWindow,
  plural,
} from "../lib/format";
import { streamHref, useRoute } from "../lib/router";
import { Card, Loaded, Segments } from "../ui";
import { Chart } from "./Chart";
import { useHistory, type StreamHistory } from "./history";
import { panelsOf } from "./panels";

const minute = 60_000;
const ranges: Record<string, number> = {
  "1 min": minute,
  "5 min": 5 * minute,
  "1 h": 60 * minute,
  "24 h": 1440 * minute,
  All: Infinity,
};

interface Subject {
  stream: string;
  /** The shard's number, or "" for the whole stream. */
  shard: string;
}

const metricsHref = (stream: string, shard: string) =>
  streamHref(stream, "metrics", shard ? { shard } : undefined);

export function Metrics({ stream }: { stream: string }) {
  const shard = useRoute().query.get("shard") ?? "";
  const [range, setRange] = useState("5 min");
  const poll = useHistory<StreamHistory>(`streams/${stream}/traffic`, shard ? { shard } : {});
  return (
    <>
      <div class="row spread">
        <p class="lead">{poll.data && <Summary stream={stream} shard={shard} history={poll.data} />}</p>
        <div class="row">
          <ShardPicker stream={stream} shard={shard} />
          <Segments label="Time range" options={Object.keys(ranges)} value={range} onChange={setRange} />
        </div>
      </div>
      <Loaded poll={poll}>
        {(history) => (
          <Charts
            key={shard}
            history={history}
            shards={shard ? 1 : history.openShards}
            rangeMs={ranges[range]}
          />
        )}
      </Loaded>
    </>
  );
}

function ShardPicker({ stream, shard }: Subject) {
  return (
    <div class="row">
      <label class="row">
        Shard
        <input
          class="traffic-shard"
          type="number"
          min={0}
          placeholder="All"
          value={shard}
          onInput={(event) => location.replace(metricsHref(stream, event.currentTarget.value))}
        />
      </label>
      {shard && <a href={metricsHref(stream, "")}>Show all shards</a>}
    </div>
  );
}

function Summary({ stream, shard, history }: Subject & { history: StreamHistory }) {
  const { leaders, gateway, mean } = history;
  const { windowMs } = mean;
  const subject = shard ? `Shard ${shard}` : "This stream";
  const load = history.shardLoad ?? history.load;
  const [records, bytes, throttled] = (["writeRecords", "writeBytes", "throttled"] as const).map(
    (name) => mean.leaders[name][0] ?? 0,
  );
  if (!windowMs) return <>Waiting for the first measurement…</>;
  if (load.partial) {
    return (
      <>
        The current load is unknown, because a shard leader did not respond.{" "}
        <a href="#/cluster">Check the cluster</a>.
      </>
    );
  }
  if (!shard && gateway.failedRecords.at(-1) && !leaders.writeRecords.at(-1) && !leaders.throttled.at(-1))
    return <strong class="tone-bad">All puts to this stream fail now.</strong>;
  if (records + throttled === 0)
    return (
      <>
        {subject} got no records {formatWindow(windowMs)}. Choose “Put a record” to send a test record.
      </>
    );
  return (
    <>
      {subject} receives <strong>{plural(records, "record")}/s</strong> ({formatByteRate(bytes)})
      {throttled > 0 && (
        <>
          {" "}
          and <strong class="tone-bad">throttles {plural(throttled, "record")}/s</strong>
        </>
      )}
      , on average {formatWindow(windowMs)}.{" "}
      {shard ? (
        "It is"
      ) : (
        <>
          <a href={metricsHref(stream, String(load.hottestShard))}>Shard {load.hottestShard}</a> is the
          busiest,
        </>
      )}{" "}
      at {formatPercent(load.hottestShare)} of its write limit.
    </>
  );
}

function Charts({ history, shards, rangeMs }: { history: StreamHistory; shards: number; rangeMs: number }) {
  const { atMs } = history;
  return (
    <>
      <div class="columns traffic-charts">
        {panelsOf(history, shards).map(({ title, note, ...chart }) => (
          <Card key={title} title={title} actions={<small class="muted">{note}</small>}>
            <Chart label={title} atMs={atMs} rangeMs={rangeMs} {...chart} />
          </Card>
        ))}
      </div>
      <p class="footnote">
        {atMs.length > 0 ? (
          <>
            Measured from <time>{formatDateTime(atMs[0])}</time> to {formatTime(atMs.at(-1)!)}.
          </>
        ) : (
          "The first point is being measured."
        )}{" "}
        The figures are the means of the sentence above. A point is the mean of at least 10 s, and older
        points cover longer times. Lines cover all gateways unless they say otherwise. Limits are those of
        Kinesis for {plural(shards, "shard")}. A gap means that a leader did not respond. Latency and lag also
        have gaps while nobody puts or reads.
      </p>
    </>
  );
}
