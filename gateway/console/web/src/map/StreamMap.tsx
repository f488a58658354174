import { useCallback, useEffect, useMemo, useRef, useState } from "preact/hooks";
import { formatByteRate, formatPercent, formatRate, formatTime } from "../lib/format";
import { useRoute } from "../lib/router";
import { heatTone } from "../streams/heat";
import { Card, Empty, Loaded, Meter, Notice, Table } from "../ui";
import { BusiestKeys } from "./BusiestKeys";
import { byHeat, useLoad, useStream, type LoadOf, type Shard, type Stream } from "./data";
import { HashChart } from "./HashChart";
import { KeyLookup } from "./KeyLookup";
import { contains, hashOf, shareOf } from "./ranges";
import { ReshardButtons } from "./Reshard";
import { ShardButton, ShardDetails } from "./ShardDetails";
import { Verdict } from "./Verdict";
import "./map.css";

export function StreamMap({ stream: name }: { stream: string }) {
  const [changing, setChanging] = useState(false);
  const poll = useStream(name, changing ? 500 : 2000);
  useEffect(
    () => setChanging(!!poll.data && !poll.error && poll.data.status !== "ACTIVE"),
    [poll.data, poll.error],
  );
  return (
    <Loaded poll={poll}>
      {(stream) =>
        stream.open.length > 0 ? (
          <Explorer stream={stream} stale={!!poll.error} onChanged={() => setChanging(true)} />
        ) : (
          <Empty title="This stream has no open shards">Its status is {stream.status}.</Empty>
        )
      }
    </Loaded>
  );
}

function Explorer({ stream, stale, onChanged }: { stream: Stream; stale: boolean; onChanged: () => void }) {
  const { loadOf, error, atMs, windowMs } = useLoad(stream);
  const ranked = useMemo(() => stream.open.toSorted(byHeat(loadOf)), [stream.open, loadOf]);
  const [selected, select] = useSelection(stream, ranked[0], loadOf(ranked[0]).share > 0);
  const [key, setKey] = useState("");
  const hash = key && !stream.auto ? hashOf(key) : undefined;
  const keyShard = hash === undefined ? undefined : stream.open.find((shard) => contains(shard, hash));
  useEffect(() => {
    if (keyShard) select(keyShard);
  }, [key, keyShard?.number]);

  return (
    <>
      <Verdict ranked={ranked} loadOf={loadOf} windowMs={windowMs} />
      {error && !stale && <Notice tone="warn">{error.message}</Notice>}
      <HashChart stream={stream} loadOf={loadOf} selected={selected} hash={hash} onSelect={select}>
        {stream.auto ? (
          <p class="muted">
            This stream's record distribution is AUTO: gateways ignore partition keys, and the load evens out
            over time.
          </p>
        ) : (
          <KeyLookup value={key} hash={hash} shard={keyShard} onInput={setKey} />
        )}
      </HashChart>
      <div class="columns">
        <ShardDetails stream={stream} shard={selected} load={loadOf(selected)} onSelect={select}>
          <ReshardButtons
            stream={stream}
            shard={selected}
            loadOf={loadOf}
            hash={hash}
            onChanged={onChanged}
          />
        </ShardDetails>
        {!stream.auto && <BusiestKeys stream={stream} shard={selected} />}
      </div>
      <Card
        title="Busiest shards"
        actions={
          !!atMs && (
            <small class="muted">
              Measured at <time>{formatTime(atMs)}</time>
            </small>
          )
        }
      >
        <Ranking shards={ranked} loadOf={loadOf} onSelect={select} />
      </Card>
    </>
  );
}

/** Starts with the shard in the address, or else the busiest shard. Later loads do not move the selection, but a reshard does. */
function useSelection(stream: Stream, busiest: Shard, hasLoad: boolean) {
  const linked = useRoute().query.get("shard");
  const [number, setNumber] = useState<number>();
  useEffect(() => {
    if (linked) setNumber(Number(linked));
  }, [linked]);
  useEffect(() => {
    if (hasLoad) setNumber((chosen) => chosen ?? busiest.number);
  }, [hasLoad]);
  const selected = stream.shards.find((shard) => shard.number === number) ?? busiest;
  const previous = useRef(selected);
  useEffect(() => {
    const hasJustClosed =
      previous.current.number === selected.number && !previous.current.closedMs && selected.closedMs;
    const child = hasJustClosed && stream.open.find((shard) => contains(shard, selected.start));
    if (child) setNumber(child.number);
    previous.current = selected;
  }, [selected]);
  const select = useCallback((shard: Shard) => setNumber(shard.number), []);
  return [selected, select] as const;
}

function Ranking({
  shards,
  loadOf,
  onSelect,
}: {
  shards: Shard[];
  loadOf: LoadOf;
  onSelect: (shard: Shard) => void;
}) {
  return (
    <Table
      label="Open shards"
      pageSize={7}
      rows={shards.map((shard) => ({ shard, ...loadOf(shard) }))}
      rowKey={(row) => row.shard.number}
      columns={[
        { title: "Shard", cell: (row) => <ShardButton shard={row.shard} onSelect={onSelect} /> },
        { title: "Hash space", numeric: true, cell: (row) => formatPercent(shareOf(row.shard)) },
        {
          title: "Records",
          numeric: true,
          wideOnly: true,
          cell: (row) => (row.known ? formatRate(row.writeRecords) : "–"),
        },
        {
          title: "Written",
          numeric: true,
          wideOnly: true,
          cell: (row) => (row.known ? formatByteRate(row.writeBytes) : "–"),
        },
        {
          title: "Write limit used",
          numeric: true,
          cell: (row) =>
            row.known ? (
              <Meter share={row.share} tone={heatTone(row.share, row.throttled)}>
                {formatPercent(row.share)}
              </Meter>
            ) : row.measuring ? (
              "measuring"
            ) : (
              "unknown"
            ),
        },
      ]}
    />
  );
}
