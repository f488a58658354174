import { useEffect, useRef, useState } from "preact/hooks";
import { api, ApiError } from "./api";

// The audit log records each denial.
const deniedPauseMs = 60_000;
/** A poll that takes longer marks its data as old, and keeps waiting. */
const overdueMs = 5000;
const overdue = new ApiError(0, "Unresponsive", `The server has not responded for ${overdueMs / 1000} s.`);
/** The window gets this event after each action of the user. */
const changedEvent = "changed";

/** After a failure, data keeps the last good answer, which arrived at atMs. */
export interface Poll<T> {
  data?: T;
  error?: Error;
  atMs?: number;
  refresh: () => void;
}

/** The pause between two polls of a list of all streams, whose cost grows with their number. */
export const listPauseMs = (streams = 0, leastMs = 2000) => Math.max(leastMs, 4 * streams);

type Pause<T> = number | ((data?: T) => number);
type Loader<T> = (previous: T | undefined, signal: AbortSignal) => Promise<T>;

/**
 * Polls an API path while the tab is visible. A null path polls nothing, and a new path drops the data.
 * It polls again after each action of the user.
 * If load is given, it replaces the GET request and the path only identifies the data.
 */
export function usePoll<T>(path: string | null, pauseMs: Pause<T> = 2000, load?: Loader<T>): Poll<T> {
  const [state, setState] = useState<Omit<Poll<T>, "refresh"> & { path?: string }>({});
  const [round, setRound] = useState(0);
  const current = state.path === path ? state : {};
  const latest = useRef({ current, load, pauseMs });
  latest.current = { current, load, pauseMs };
  const refresh = () => setRound((n) => n + 1);

  useEffect(() => {
    if (path === null) return;
    const stop = new AbortController();
    const { signal } = stop;
    let timer: number;
    const poll = async () => {
      if (document.hidden) {
        document.addEventListener("visibilitychange", poll, { once: true, signal });
        return;
      }
      const { current, load } = latest.current;
      timer = setTimeout(() => setState({ error: overdue, ...current, path }), overdueMs);
      const next = await (load ? load(current.data, signal) : api<T>(path, { signal })).then(
        (data) => ({ data, atMs: Date.now() }),
        (error: Error) => ({ ...current, error }),
      );
      if (signal.aborted) return;
      clearTimeout(timer);
      setState({ ...next, path });
      const denied = "error" in next && next.error instanceof ApiError && next.error.status === 403;
      const { pauseMs } = latest.current;
      const usualMs = typeof pauseMs === "number" ? pauseMs : pauseMs(next.data);
      timer = setTimeout(poll, denied ? deniedPauseMs : usualMs);
    };
    poll();
    addEventListener(changedEvent, refresh, { signal });
    return () => {
      stop.abort();
      clearTimeout(timer);
    };
  }, [path, round]);

  return { ...current, refresh };
}

/**
 * Tracks a change that the user starts, such as submitting a form. It ignores further starts until the change has ended.
 * Whatever its outcome, all polls then read again.
 */
export function useAction() {
  const [state, setState] = useState<{ busy: boolean; error?: Error }>({ busy: false });
  const isRunning = useRef(false);
  async function run(action: () => Promise<unknown>) {
    if (isRunning.current) return;
    isRunning.current = true;
    setState({ busy: true });
    try {
      await action();
      setState({ busy: false });
    } catch (error) {
      setState({ busy: false, error: error as Error });
    }
    isRunning.current = false;
    dispatchEvent(new Event(changedEvent));
  }
  return { ...state, run };
}
