import { useState } from "preact/hooks";
import { api } from "../lib/api";
import { shardstreamCommand } from "../lib/cli";
import { formatDateTime, formatNumber, plural } from "../lib/format";
import { useAction } from "../lib/hooks";
import { parseTime, timeHelp } from "../lib/time";
import { Button, Code, Dialog, ErrorNotice, Field, Notice, Table, type Column } from "../ui";
import type { Consumer } from "./model";
import { PauseButton } from "./PauseButton";

interface Step {
  stream: string;
  shard: number;
  /** The records left to read. Null if the position is unknown. */
  before: number | null;
  after: number;
}

/** The confirmation sends back the request and the steps, so that a relative time and "latest" stay those of the plan. */
interface Plan {
  request: { name: string; stream: string; to: string; atMs?: number; sequence?: string; idleMs: number };
  steps: Step[];
  applied?: boolean;
}

const targets = {
  time: "A time",
  "trim-horizon": "The oldest record",
  latest: "Latest: skip all waiting records",
  sequence: "A sequence number: move only its shard",
};

const columns: Column<Step>[] = [
  { title: "Shard", cell: (step) => step.shard },
  {
    title: "Records behind",
    numeric: true,
    cell: ({ before }) => (before == null ? "unknown" : formatNumber(before)),
  },
  { title: "After the rewind", numeric: true, cell: (step) => formatNumber(step.after) },
];

export function RewindButton({ consumer }: { consumer: Consumer }) {
  const [open, setOpen] = useState(false);
  if (!["kcl", "vmware", "mapping"].includes(consumer.kind)) return null;
  return (
    <>
      <Button onClick={() => setOpen(true)}>Rewind…</Button>
      {open && <RewindDialog consumer={consumer} onClose={() => setOpen(false)} />}
    </>
  );
}

interface Props {
  consumer: Consumer;
  onClose: () => void;
}

function RewindDialog({ consumer, onClose }: Props) {
  const { name, stream, kind } = consumer;
  const isMapping = kind === "mapping";
  const [values, setValues] = useState({ stream, to: "time", time: "", sequence: "", idle: "30" });
  const [timeError, setTimeError] = useState<string>();
  const [plan, setPlan] = useState<Plan>();
  const action = useAction();
  const bind = (field: keyof typeof values) => ({
    value: values[field],
    required: true,
    onInput: (event: { currentTarget: { value: string } }) =>
      setValues({ ...values, [field]: event.currentTarget.value }),
  });
  const call = (request: Plan["request"], dryRun: boolean) =>
    action.run(async () => {
      const body = { ...request, dryRun, plan: plan?.steps };
      const { steps } = await api<{ steps: Step[] }>("consumers/rewind", { body, readOnly: dryRun });
      setPlan({ request, steps, applied: !dryRun });
    });

  function showPlan(event: Event) {
    event.preventDefault();
    const atMs = values.to === "time" ? parseTime(values.time) : undefined;
    const invalid = values.to === "time" && atMs === undefined;
    setTimeError(invalid ? timeHelp : undefined);
    if (invalid) return;
    const sequence = values.to === "sequence" ? values.sequence.trim() : undefined;
    call(
      {
        name,
        stream: values.stream.trim(),
        to: values.to,
        atMs: atMs === 0 ? 1 : atMs, // the API takes 0 for no time
        sequence,
        idleMs: Number(values.idle) * 1000,
      },
      true,
    );
  }

  return (
    <Dialog title={`Rewind ${name}`} onClose={onClose}>
      {plan ? (
        <>
          <PlanView plan={plan} isMapping={isMapping} />
          <ErrorNotice error={action.error} />
          <div class="actions">
            {!plan.applied && (
              <Button disabled={action.busy} onClick={() => action.run(async () => setPlan(undefined))}>
                Back
              </Button>
            )}
            {plan.applied && <PauseButton consumer={consumer} />}
            <Button onClick={onClose}>{plan.applied ? "Done" : "Cancel"}</Button>
            {!plan.applied && (
              <Button variant="danger" disabled={action.busy} onClick={() => call(plan.request, false)}>
                Set {plural(plan.steps.length, "checkpoint")}
              </Button>
            )}
          </div>
        </>
      ) : (
        <form class="stack" onSubmit={showPlan}>
          <p>{!isMapping && "Stop all workers first. "}Nothing changes until you confirm the plan.</p>
          {consumer.mapping?.enabled && (
            <Notice tone="warn">
              <div class="row spread">
                Pause the mapping first. <PauseButton small consumer={consumer} />
              </div>
            </Notice>
          )}
          {!stream && (
            <Field label="Stream" hint="The application's table does not name its stream.">
              <input type="text" spellcheck={false} {...bind("stream")} />
            </Field>
          )}
          <Field label="Continue at">
            <select {...bind("to")}>
              {Object.entries(targets).map(([target, label]) => (
                <option value={target}>{label}</option>
              ))}
            </select>
          </Field>
          {values.to === "time" && (
            <Field label="Local time" hint={timeHelp} error={timeError}>
              <input type="text" spellcheck={false} placeholder="15m" {...bind("time")} />
            </Field>
          )}
          {values.to === "sequence" && (
            <Field label="Sequence number" hint="To skip the record itself, write after: before its number.">
              <input type="text" spellcheck={false} {...bind("sequence")} />
            </Field>
          )}
          {!isMapping && (
            <Field
              label="Idle seconds"
              hint="A worker counts as stopped after this time without a renewal. Use at least the KCL's failover time."
            >
              <input type="number" min={1} max={86_400} {...bind("idle")} />
            </Field>
          )}
          <ErrorNotice error={action.error} />
          <div class="actions">
            <Button onClick={onClose}>Cancel</Button>
            <Button type="submit" variant="primary">
              {action.busy ? "Planning…" : "Show the plan"}
            </Button>
          </div>
        </form>
      )}
    </Dialog>
  );
}

function PlanView({ plan: { request, steps, applied }, isMapping }: { plan: Plan; isMapping: boolean }) {
  const { name, stream, to, atMs, sequence, idleMs } = request;
  const after = steps.reduce((sum, step) => sum + step.after, 0);
  const skipped = steps.reduce((sum, step) => sum + Math.max(0, (step.before ?? 0) - step.after), 0);
  const scope = sequence && ` in shard ${steps[0].shard}`;
  const flags = {
    stream,
    to: atMs === undefined ? (sequence ?? to) : new Date(atMs).toISOString(),
    idle: !isMapping && `${idleMs / 1000}s`,
  };
  if (applied) {
    return (
      <div role="status">
        <Notice tone="good" title={`Set ${plural(steps.length, "checkpoint")}`}>
          {isMapping ? "You can resume the mapping. It has" : "You can start the workers. They have"}{" "}
          {plural(after, "record")} to read{scope}.
        </Notice>
      </div>
    );
  }
  return (
    <>
      <p role="status">
        After the rewind{atMs !== undefined && ` to ${formatDateTime(atMs)}`},{" "}
        {isMapping ? "the mapping has" : "the workers have"} <strong>{plural(after, "record")}</strong> of{" "}
        {stream} to read{scope}.
      </p>
      {skipped > 0 && (
        <Notice tone="warn">
          The {isMapping ? "mapping" : "application"} skips {plural(skipped, "unread record")}.
        </Notice>
      )}
      <Table label="Plan" columns={columns} rows={steps} rowKey={(step) => step.shard} pageSize={8} />
      <Code label="Shell">{shardstreamCommand("consumers rewind", [name], flags)}</Code>
    </>
  );
}
