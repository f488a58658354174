import { useState } from "preact/hooks";
import { kinesis, onlyStream } from "../lib/api";
import { awsCommand } from "../lib/cli";
import { formatDuration, formatPercent, shardId } from "../lib/format";
import { useAction, type Poll } from "../lib/hooks";
import { useIsMirror } from "../mirrors/model";
import { hotShare } from "../streams/heat";
import { Button, Code, Dialog, ErrorNotice, Field, Notice } from "../ui";
import { BusiestKey } from "./BusiestKeys";
import { byRange, writeShare, type LoadOf, type Shard, type Stream } from "./data";
import { Preview, type Part } from "./Preview";
import { clamp, contains, keyAt, positionIn, sizeOf, splitPoints } from "./ranges";
import { loadsAfter, useSample, type Sample } from "./sample";

interface Context {
  stream: Stream;
  loadOf: LoadOf;
  hash?: bigint;
  onChanged: () => void;
}

interface DialogProps extends Context {
  parents: Shard[];
  streamId: number;
  onClose: () => void;
}

export function ReshardButtons({ shard, ...context }: Context & { shard: Shard }) {
  const { stream } = context;
  // An open dialog keeps its shards, even if the selection moves or another stream takes the name.
  const [{ parents, streamId }, setChosen] = useState({ parents: [] as Shard[], streamId: stream.id });
  const setParents = (parents: Shard[]) => setChosen({ parents, streamId: stream.id });
  const obstacle = obstacleOf(stream, shard, useIsMirror());
  const neighbours = stream.open.filter(
    (other) => other.end + 1n === shard.start || other.start === shard.end + 1n,
  );
  const dialog = { ...context, parents, streamId, onClose: () => setParents([]) };
  return (
    <>
      {obstacle ? (
        <p class="muted">{obstacle}</p>
      ) : (
        <div class="row">
          <Button
            variant="primary"
            disabled={sizeOf(splitPoints(shard)) <= 0n}
            onClick={() => setParents([shard])}
          >
            Split…
          </Button>
          {neighbours.map((other) => (
            <Button onClick={() => setParents([shard, other].sort(byRange))}>
              Merge with shard {other.number}…
            </Button>
          ))}
        </div>
      )}
      {parents.length === 1 && <SplitDialog {...dialog} />}
      {parents.length === 2 && <MergeDialog {...dialog} />}
    </>
  );
}

function obstacleOf(stream: Stream, shard: Shard, isMirror: boolean) {
  if (shard.closedMs)
    return "This shard accepts no more records. Consumers can read its records until they expire.";
  if (isMirror) return "A mirror has the shards of its source. Split or merge them there.";
  if (stream.onDemand)
    return "An on-demand stream chooses its own shards. To split or merge by hand, make the stream provisioned in Settings.";
  if (stream.status !== "ACTIVE")
    return `The stream is ${stream.status}. Splits and merges need an ACTIVE stream.`;
}

function currentParts({ parents, loadOf }: DialogProps): Part[] {
  return parents.map((shard) => ({
    ...shard,
    name: `Shard ${shard.number}`,
    share: loadOf(shard).known ? loadOf(shard).share : undefined,
  }));
}

function SplitDialog(props: DialogProps) {
  const { stream, hash, loadOf } = props;
  const [shard] = props.parents;
  const load = loadOf(shard);
  const sample = useSample(stream, shard);
  const split = sample.error ? undefined : sample.data?.split;
  const balancePoint = split?.balance ? BigInt(split.balance) : undefined;
  const allowed = splitPoints(shard);
  const pointAt = (position: number) => clamp(keyAt(shard, position), allowed.start, allowed.end);
  const [text, setText] = useState(String(pointAt(0.5)));
  const point = /^\d+$/.test(text) && contains(allowed, BigInt(text)) ? BigInt(text) : undefined;
  const [lowerShare, upperShare] = split && point && load.known ? loadsAfter(stream, load, split, point) : [];

  return (
    <Dialog title={`Split shard ${shard.number}`} onClose={props.onClose}>
      <Field label="Split point">
        <input
          type="range"
          min={0}
          max={100}
          value={point ? positionIn(shard, point) * 100 : 50}
          onInput={(event) => setText(String(pointAt(event.currentTarget.valueAsNumber / 100)))}
        />
      </Field>
      <Field
        label="First hash key of the upper child"
        error={point ? undefined : `Enter a number from ${allowed.start} to ${allowed.end}.`}
        hint={
          <span class="row">
            {balancePoint !== undefined && contains(allowed, balancePoint) && (
              <Button small onClick={() => setText(String(balancePoint))}>
                Balance the load
              </Button>
            )}
            {hash !== undefined && contains(allowed, hash) && (
              <Button small onClick={() => setText(String(hash))}>
                Split at your key
              </Button>
            )}
          </span>
        }
      >
        <input
          class="mono"
          inputMode="numeric"
          value={text}
          onInput={(event) => setText(event.currentTarget.value.trim())}
        />
      </Field>
      {point !== undefined && (
        <>
          <Preview
            hash={hash}
            before={currentParts(props)}
            after={[
              { name: "Lower child", start: shard.start, end: point - 1n, share: lowerShare },
              { name: "Upper child", start: point, end: shard.end, share: upperShare },
            ]}
          />
          <SampleNotice poll={sample} />
          {load.throttled > 0 && <p>The shard throttles records, so the real demand is higher.</p>}
          <Confirmation
            {...props}
            label="Split shard"
            operation="SplitShard"
            input={{
              StreamName: stream.name,
              ShardToSplit: shardId(shard.number),
              NewStartingHashKey: String(point),
            }}
          />
        </>
      )}
    </Dialog>
  );
}

function SampleNotice({ poll: { data, error } }: { poll: Poll<Sample> }) {
  if (!data && !error) return <p class="muted">Sampling the partition keys…</p>;
  if (error || !data?.split) {
    return (
      <Notice tone="warn" title="The children's load cannot be predicted">
        {error ? error.message : `That is because ${data?.noSplit}.`} If one key causes the load, one child
        gets all of it.
      </Notice>
    );
  }
  return (
    <Notice
      tone={data.dominated ? "warn" : "info"}
      title={data.dominated ? "One key dominates, so a split cannot even out the load" : undefined}
    >
      <BusiestKey {...data} />
      The estimate uses the keys of the last {formatDuration(data.toMs - data.fromMs)}.
    </Notice>
  );
}

function MergeDialog(props: DialogProps) {
  const { stream, hash, parents, loadOf } = props;
  const [lower, upper] = parents;
  const [a, b] = parents.map(loadOf);
  const share = writeShare(stream, a.writeBytes + b.writeBytes, a.writeRecords + b.writeRecords);
  return (
    <Dialog title={`Merge shards ${lower.number} and ${upper.number}`} onClose={props.onClose}>
      <Preview
        hash={hash}
        before={currentParts(props)}
        after={[
          {
            name: "Merged shard",
            start: lower.start,
            end: upper.end,
            share: a.known && b.known ? share : undefined,
          },
        ]}
      />
      {share >= hotShare && (
        <Notice tone="warn" title="The merged shard would be hot">
          The current load needs {formatPercent(share)} of one shard's write limit.
          {share >= 1 && stream.limits.enforced && " The shard would throttle puts."}
        </Notice>
      )}
      <Confirmation
        {...props}
        label="Merge shards"
        operation="MergeShards"
        input={{
          StreamName: stream.name,
          ShardToMerge: shardId(lower.number),
          AdjacentShardToMerge: shardId(upper.number),
        }}
      />
    </Dialog>
  );
}

function Confirmation({
  label,
  operation,
  input,
  streamId,
  onClose,
  onChanged,
}: DialogProps & { label: string; operation: string; input: object }) {
  const { run, busy, error } = useAction();
  async function confirm() {
    await kinesis(operation, input, { headers: onlyStream(streamId) });
    onClose();
    onChanged();
  }
  return (
    <>
      <Code label="AWS CLI">{awsCommand(operation, input)}</Code>
      <ErrorNotice error={error} />
      <div class="actions">
        <small class="muted">Puts continue. Stored records stay in their shard.</small>
        <div class="row">
          <Button onClick={onClose}>Cancel</Button>
          <Button variant="primary" disabled={busy} onClick={() => run(confirm)}>
            {label}
          </Button>
        </div>
      </div>
    </>
  );
}
