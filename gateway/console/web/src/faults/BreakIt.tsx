import { useState } from "preact/hooks";
import { forThisCluster } from "../lib/advice";
import { formatDuration, formatPercent } from "../lib/format";
import { usePoll } from "../lib/hooks";
import { useMirrors } from "../mirrors/model";
import { Button, Card, ErrorNotice, Field } from "../ui";
import { inject, prepareStream, testStream, undo, useFaults } from "./model";
import type { FaultSpec, Streams } from "./model";
import { FaultCounts } from "./FaultCounts";
import { TestPuts } from "./TestPuts";

const nodeFaults = [
  { kind: "kill", label: "Kill", hint: "Ends the process. It starts again when the fault ends." },
  { kind: "pause", label: "Pause", hint: "Stops the process, like a frozen machine." },
  { kind: "cut-off", label: "Cut off", hint: "The process runs, but no traffic gets in or out." },
  { kind: "slow", label: "Slow down", hint: "Delays what the node sends by 100 ms.", delayMs: 100 },
];

const apiFaults = [
  { kind: "throttle", label: "Throttle", hint: "Throttling errors for puts and all readers" },
  { kind: "internal-error", label: "Internal errors", hint: "InternalFailure for puts and all readers" },
  { kind: "expired-iterator", label: "Expire iterators", hint: "ExpiredIteratorException for gets" },
  {
    kind: "lost-response",
    label: "Lose responses",
    hint: "Stores puts and then fails them, so retries cause duplicates.",
  },
  { kind: "redeliver", label: "Redeliver", hint: "Repeats finished records for queues and mappings." },
  {
    kind: "latency",
    label: "Delay",
    hint: "Delays calls and the events of subscriptions by 500 ms.",
    delayMs: 500,
  },
  { kind: "disconnect", label: "Disconnect", hint: "Ends subscriptions early." },
];

/** The panel that injects faults. It is absent if the gateway allows none. */
export function BreakIt() {
  const { status, change, error } = useFaults();
  const [durationMs, setDurationMs] = useState(60_000);
  const [stream, setStream] = useState(testStream);
  const [rate, setRate] = useState(0.5);
  const [table, setTable] = useState("");
  const streams = usePoll<Streams>(status?.allowed ? "streams" : null, 5000).data?.streams ?? [];
  const mirrors = useMirrors(stream !== testStream);
  if (!status?.allowed) return null;
  const names = [...new Set([testStream, ...streams.map(({ name }) => name), stream])];
  const common = { durationMs, change };
  return (
    <Card title="Break it">
      <p class="muted">
        Inject a fault and watch the puts. Press its button again to undo it. Scripts can use{" "}
        <code>{forThisCluster("shardstream fault")}</code>.
      </p>
      <div class="columns break-it">
        <div class="stack">
          <div class="row">
            <Choice label="Stream" options={names} format={String} value={stream} onChange={setStream} />
            <Choice
              label="Rate"
              options={[0.01, 0.1, 0.5, 1]}
              format={formatPercent}
              value={rate}
              onChange={setRate}
            />
            <Choice
              label="Duration"
              options={[10_000, 60_000, 600_000]}
              format={formatDuration}
              value={durationMs}
              onChange={setDurationMs}
            />
          </div>
          <div class="fault-row">
            <strong>API</strong>
            {apiFaults.map((fault) => (
              <FaultButton {...fault} {...common} stream={stream} rate={rate} />
            ))}
          </div>
          <div class="fault-row">
            <strong>Leases</strong>
            <input
              aria-label="Lease table"
              placeholder="Lease table"
              value={table}
              onInput={(event) => setTable(event.currentTarget.value.trim())}
            />
            <FaultButton
              kind="lease-errors"
              label="Fail calls"
              hint="Fails all calls to the table, so KCL workers lose their leases."
              {...common}
              table={table}
              rate={1}
            />
          </div>
          {status.nodes.map((node) => (
            <div class="fault-row">
              <strong>{node}</strong>
              {nodeFaults.map((fault) => (
                <FaultButton {...fault} {...common} node={node} />
              ))}
            </div>
          ))}
          {status.nodes.length === 0 && (
            <p class="muted">
              To kill, pause, cut off or slow down nodes, run <code>shardstream playground</code>. It starts
              each node as a separate process.
            </p>
          )}
          <ErrorNotice error={error} />
        </div>
        {mirrors.has(stream) ? (
          <p class="muted">This stream is a mirror, so it accepts no test puts.</p>
        ) : (
          <TestPuts key={stream} stream={stream} />
        )}
      </div>
      <FaultCounts status={status} />
    </Card>
  );
}

interface FaultButtonProps extends FaultSpec {
  label: string;
  hint: string;
  change: (action: () => Promise<unknown>) => void;
}

const targetOf = ({ node, stream, table }: FaultSpec) => node ?? stream ?? table;

function FaultButton({ label, hint, change, ...spec }: FaultButtonProps) {
  const active = useFaults().status?.faults.find(
    (fault) => fault.kind === spec.kind && targetOf(fault) === targetOf(spec),
  );
  async function toggle() {
    if (active) return undo(active);
    if (spec.stream) await prepareStream(spec.stream);
    return inject(spec);
  }
  return (
    <Button
      small
      title={hint}
      aria-label={`${label} ${targetOf(spec)}`}
      disabled={!targetOf(spec)}
      aria-pressed={Boolean(active)}
      onClick={() => change(toggle)}
    >
      {label}
    </Button>
  );
}

interface ChoiceProps<T> {
  label: string;
  options: T[];
  format: (option: T) => string;
  value: T;
  onChange: (option: T) => void;
}

function Choice<T extends string | number>({ label, options, format, value, onChange }: ChoiceProps<T>) {
  return (
    <Field label={label}>
      <select value={value} onChange={(event) => onChange(options[event.currentTarget.selectedIndex]!)}>
        {options.map((option) => (
          <option key={option} value={option}>
            {format(option)}
          </option>
        ))}
      </select>
    </Field>
  );
}
