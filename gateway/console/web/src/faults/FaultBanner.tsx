import { useRef } from "preact/hooks";
import { useSession } from "../access/session";
import { formatDuration, plural } from "../lib/format";
import { usePoll } from "../lib/hooks";
import { Button, ErrorNotice, type Parent } from "../ui";
import { FaultsContext, undo, undoAll, useFaults, type Fault, type FaultStatus } from "./model";
import "./faults.css";

/** Polls the faults for its children, and shows the banner below them. */
export function WithFaults({ children }: Parent) {
  const { unrestricted } = useSession();
  const pauseMs = useRef(pauseAfter());
  const poll = usePoll<FaultStatus>(unrestricted ? "faults" : null, pauseMs.current);
  pauseMs.current = pauseAfter(poll.data);
  return (
    <FaultsContext.Provider value={poll}>
      {children}
      <FaultBanner stale={Boolean(poll.error)} />
    </FaultsContext.Provider>
  );
}

const pauseAfter = (status?: FaultStatus) => (status?.allowed === false ? 60_000 : 1000);

function timeLeft({ endsMs }: Fault, atMs: number) {
  if (!endsMs) return "until undone";
  return `${formatDuration(1000 * Math.max(1, Math.round((endsMs - atMs) / 1000)))} left`;
}

function FaultBanner({ stale }: { stale: boolean }) {
  const { status, change, error } = useFaults();
  if (!status?.faults.length) return null;
  return (
    <section class="fault-banner row" aria-label="Injected faults">
      <strong class="tone-warn" role="status">
        {plural(status.faults.length, "injected fault")}
      </strong>
      {status.faults.map((fault) => (
        <span class="fault" key={fault.id}>
          <span class="breakable">
            {fault.text}{" "}
            <small class="muted">
              {plural(fault.calls, "call")}, {stale ? "may have ended" : timeLeft(fault, status.atMs)}
            </small>
          </span>
          <Button small aria-label={`Undo: ${fault.text}`} onClick={() => change(() => undo(fault))}>
            Undo
          </Button>
        </span>
      ))}
      {status.faults.length > 1 && (
        <Button small onClick={() => change(undoAll)}>
          Undo all
        </Button>
      )}
      <ErrorNotice error={error} />
    </section>
  );
}
