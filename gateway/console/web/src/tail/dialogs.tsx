import { useState } from "preact/hooks";
import { shardstreamCommand } from "../lib/cli";
import { formatDateTime, formatDuration } from "../lib/format";
import { Button, Code, Dialog, Field } from "../ui";
import type { FilterTexts } from "./filter";

interface Props {
  /** The start of the current replay. 0 means the oldest record. */
  fromMs?: number;
  onClose: () => void;
}

const minute = 60_000;

export function JumpDialog({ fromMs, onJump, onClose }: Props & { onJump: (ms: number) => void }) {
  const [time, setTime] = useState(formatDateTime(fromMs || Date.now() - 5 * minute).replace(" ", "T"));
  function jump(ms: number) {
    onJump(ms);
    onClose();
  }
  function submit(event: Event) {
    event.preventDefault();
    jump(new Date(time).getTime());
  }
  return (
    <Dialog title="Jump to a time" onClose={onClose}>
      <p class="muted">
        The tail replays every record from that time on. It pauses after a few hundred records that match your
        filters.
      </p>
      <div class="row">
        {[minute, 15 * minute, 60 * minute].map((ago) => (
          <Button onClick={() => jump(Date.now() - ago)}>{formatDuration(ago)} ago</Button>
        ))}
        <Button onClick={() => jump(0)}>Oldest record</Button>
      </div>
      <form onSubmit={submit}>
        <Field label="Local time">
          <input
            type="datetime-local"
            required
            step={1}
            max={formatDateTime(Date.now()).replace(" ", "T")}
            value={time}
            onInput={(event) => setTime(event.currentTarget.value)}
          />
        </Field>
        <div class="actions">
          <Button onClick={onClose}>Cancel</Button>
          <Button type="submit" variant="primary">
            Jump
          </Button>
        </div>
      </form>
    </Dialog>
  );
}

function tailCommand(stream: string, { key, text, path }: FilterTexts, fromMs?: number) {
  const from = fromMs ? new Date(fromMs).toISOString() : "trim-horizon";
  return shardstreamCommand("tail", text ? [stream, text] : [stream], {
    format: "json",
    deaggregate: true,
    gunzip: true,
    key,
    where: path.trim(),
    from: fromMs === undefined ? "" : from,
  });
}

export function CommandDialog({
  stream,
  texts,
  fromMs,
  onClose,
}: Props & { stream: string; texts: FilterTexts }) {
  return (
    <Dialog title="Tail in a terminal" onClose={onClose}>
      <Code label="Shell">{tailCommand(stream, texts, fromMs)}</Code>
      <p class="muted">The command prints every match in full, and counts against the shards’ read limits.</p>
    </Dialog>
  );
}
