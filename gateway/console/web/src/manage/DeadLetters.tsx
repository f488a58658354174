import { useEffect, useMemo, useState } from "preact/hooks";
import { fromBase64 } from "../lib/base64";
import { formatDateTime, formatDuration, formatNumber, formatTime, plural } from "../lib/format";
import { useAction } from "../lib/hooks";
import { Button, Code, Dialog, ErrorNotice, Meter, Table } from "../ui";
import { loadQueue, useSetting } from "./load";
import { type DeadLetter, holdMs, Scan } from "./scan";
import "./manage.css";

const maxShown = 100;
const excerptLength = 80;

interface Queue {
  name: string;
  arn: string;
}

export function DeadLettersButton({ queue, count }: { queue: Queue; count?: number }) {
  const [open, setOpen] = useState(false);
  return (
    <>
      <Button small onClick={() => setOpen(true)}>
        {count ? plural(count, "dead letter") : "Dead letters"}
      </Button>
      {open && (
        <Dialog title={`Dead letters of ${queue.name}`} onClose={() => setOpen(false)}>
          <DeadLetters arn={queue.arn} />
        </Dialog>
      )}
    </>
  );
}

function useScan(arn: string) {
  const [, setRound] = useState(0);
  const scan = useMemo(() => new Scan(arn, () => setRound((round) => round + 1)), [arn]);
  useEffect(() => {
    const release = () => scan.release();
    addEventListener("pagehide", release);
    return () => {
      removeEventListener("pagehide", release);
      scan.close();
    };
  }, [scan]);
  return scan;
}

/** Polls only the count. Receiving dead letters has side effects, so it needs a click. */
function DeadLetters({ arn }: { arn: string }) {
  const details = useSetting(arn, () => loadQueue(arn));
  const count = details.data?.deadLetters;
  const scan = useScan(arn);
  const action = useAction();
  // The count at the start of a running "Restore all", or 0 if that count was unknown.
  const [goal, setGoal] = useState<number>();

  useEffect(() => void scan.retryReleases(), [details.atMs]); // the gateway responds again

  async function restoreAll() {
    setGoal(count ?? 0);
    await action.run(() => scan.restoreAll());
    setGoal(undefined);
  }
  // The count is older than a change until the poll has read it again.
  const isCounted = !action.busy && !details.error && details.atMs! >= scan.changedMs;
  const unseen = isCounted && scan.exhausted ? (count ?? 0) - scan.shown.length : 0;

  return (
    <div class="manage-dialog dead-letters stack">
      <p class="lead">{details.data || details.error ? describeCount(count) : "Counting…"}</p>
      <p class="muted">
        These records reached the delivery limit. Fix the cause first: workers get a restored record at once.
      </p>
      <ErrorNotice error={action.error ?? details.error} />
      {goal !== undefined ? (
        <div class="row spread">
          <Meter share={goal && scan.restored / goal}>
            Restored {formatNumber(scan.restored)}
            {goal >= scan.restored && ` of ${formatNumber(goal)}`}…
          </Meter>
          <Button onClick={() => scan.stop()}>Stop</Button>
        </div>
      ) : (
        <div class="row spread">
          <span
            class={unseen > 0 ? "tone-warn" : isCounted && count === 0 ? "tone-good" : undefined}
            role="status"
          >
            {scan.restored > 0 && `Restored ${plural(scan.restored, "dead letter")}. `}
            {scan.stopped && "You stopped the restore. "}
            {unseen > 0 && `The queue still has ${plural(unseen, "dead letter")}, ${whyHidden(scan)}.`}
          </span>
          <div class="row">
            <Button
              disabled={action.busy || scan.shown.length >= Math.min(maxShown, count ?? maxShown)}
              onClick={() => action.run(() => scan.showMore())}
            >
              {scan.shown.length > 0 ? "Show more" : "Show dead letters"}
            </Button>
            <Button variant="primary" disabled={action.busy || count === 0} onClick={restoreAll}>
              Restore all
            </Button>
          </div>
        </div>
      )}
      {scan.shown.length > 0 && (
        <Letters
          letters={scan.shown}
          busy={action.busy}
          onRestore={(letter) => action.run(() => scan.restore([letter]))}
        />
      )}
      <p class="footnote">
        Showing dead letters adds 1 to their receive counts. It hides them from other readers until you close
        this dialog, for at most {formatDuration(holdMs)}.
      </p>
    </div>
  );
}

function whyHidden({ hidesUntilMs }: Scan) {
  if (hidesUntilMs < Date.now()) return "which another reader holds or which failed again";
  return `which an interrupted call of this page may hide until ${formatTime(hidesUntilMs)}`;
}

function describeCount(count?: number) {
  if (count === undefined) return "The number of dead letters is unknown.";
  return `This queue has ${count === 0 ? "no dead letters" : plural(count, "dead letter")}.`;
}

function Letters({
  letters,
  busy,
  onRestore,
}: {
  letters: DeadLetter[];
  busy: boolean;
  onRestore: (letter: DeadLetter) => void;
}) {
  return (
    <Table
      label="Dead letters"
      rows={letters}
      rowKey={(letter) => letter.RecordId}
      pageSize={maxShown}
      columns={[
        {
          title: "Arrived",
          wideOnly: true,
          cell: (letter) => (
            <time class="mono muted">{formatDateTime(letter.ApproximateArrivalTimestamp * 1000)}</time>
          ),
        },
        { title: "Key", cell: (letter) => <code class="breakable">{letter.PartitionKey}</code> },
        { title: "Data", cell: (letter) => <Data letter={letter} /> },
        {
          title: "Actions",
          numeric: true,
          cell: (letter) => (
            <Button small disabled={busy} onClick={() => onRestore(letter)}>
              Restore
            </Button>
          ),
        },
      ]}
    />
  );
}

function Data({ letter }: { letter: DeadLetter }) {
  const text = useMemo(() => fromBase64(letter.Data), [letter]);
  const excerpt = text && text.length > excerptLength ? `${text.slice(0, excerptLength)}…` : text;
  return (
    <details class="breakable">
      <summary class="mono truncated">{excerpt === undefined ? "Binary data" : excerpt || "No data"}</summary>
      <Code label={`Record ${letter.RecordId}${text === undefined ? " in base64" : ""}`}>
        {text ?? letter.Data}
      </Code>
    </details>
  );
}
