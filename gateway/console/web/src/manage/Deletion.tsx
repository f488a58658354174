// What a form would delete.
import { api } from "../lib/api";
import { formatBytes, formatDuration, formatNumber, plural } from "../lib/format";
import { usePoll, type Poll } from "../lib/hooks";
import type { Size } from "../streams/sizes";
import { Loaded, Notice } from "../ui";

/** A new size limit or retention of a stream. */
export type Deletion = { stream: string } & ({ maxBytes: number } | { retentionHours: number });

/** See lag.Preview in admin/lag. */
interface Preview {
  size: Size;
  deleted: Size;
  consumers: Affected[];
  problem?: string;
}

interface Affected {
  name: string;
  records: number;
  atMost?: boolean;
  unknown?: boolean;
  deadLetters?: number;
}

/** A value that the user only passes while typing gets no measurement. */
const settleMs = 300;

export function usePreview(deletion?: Deletion) {
  return usePoll<Preview>(deletion ? JSON.stringify(deletion) : null, 10_000, async (_, signal) => {
    const { stream, ...body } = deletion!;
    await new Promise((resolve) => setTimeout(resolve, settleMs));
    return api(`streams/${stream}/deletion-preview`, { body, signal, readOnly: true });
  });
}

function describeLoss({ name, records, atMost, unknown, deadLetters }: Affected) {
  return [
    records > 0 && `${name} loses ${atMost ? "up to " : ""}${plural(records, "unfinished record")}.`,
    deadLetters && `${name} loses up to ${plural(deadLetters, "dead letter")}.`,
    unknown && `${name} has an unknown position, and may lose records.`,
  ]
    .filter(Boolean)
    .join(" ");
}

export function DeletionPreview({ poll: { data, error } }: { poll: Poll<Preview> }) {
  if (error) {
    return (
      <Notice tone="warn" title="What this deletes is unknown">
        {error.message}
      </Notice>
    );
  }
  if (!data) return <p class="muted">Measuring what this deletes…</p>;
  const { size, deleted, consumers, problem } = data;
  if (deleted.records === 0 && !deleted.partial) return <Notice>This deletes no record now.</Notice>;
  const amount = `${formatNumber(deleted.records)} of ${plural(size.records, "record")} (${formatBytes(deleted.bytes)})`;
  return (
    <Notice tone="warn" title={`This deletes ${deleted.partial ? "at least" : "up to"} ${amount} now`}>
      <p>You cannot get them back.</p>
      {consumers.map((consumer) => (
        <p class="breakable">{describeLoss(consumer)}</p>
      ))}
      {problem && <p>This preview is incomplete: {problem}.</p>}
    </Notice>
  );
}

/** Says whether the deletion of a stream can be undone. */
export function UndeleteNotice() {
  const poll = usePoll<{ keepDeletedMs?: number }>("keep-deleted", 5000);
  return (
    <Loaded poll={poll}>
      {({ keepDeletedMs }) =>
        keepDeletedMs ? (
          <Notice>An operator can undelete the stream for {formatDuration(keepDeletedMs)}.</Notice>
        ) : (
          <Notice tone="warn">
            {keepDeletedMs === 0
              ? "The deletion is permanent."
              : "The brokers have not said whether they keep deleted streams. The deletion may be permanent."}
          </Notice>
        )
      }
    </Loaded>
  );
}
