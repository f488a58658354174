import { useEffect, useState } from "preact/hooks";
import { kinesis, type ApiError } from "../lib/api";
import { formatDuration, formatNumber } from "../lib/format";
import { PutsChart } from "../traffic/PutsChart";
import { ErrorNotice, Stat } from "../ui";
import { prepareStream, sleep } from "./model";

// A call has several keys, so that it nearly always needs the broken node.
const recordsPerCall = 10;
const pauseMs = 200;

interface Tally {
  acknowledged: number;
  failed: number;
  longestMs: number;
  lastCode?: string;
}
const emptyTally: Tally = { acknowledged: 0, failed: 0, longestMs: 0 };

/** Calls PutRecords once, and returns the error codes of the records that failed. */
async function put(stream: string, signal: AbortSignal): Promise<string[]> {
  const Records = Array.from({ length: recordsPerCall }, () => ({
    PartitionKey: Math.random().toString(36),
    Data: btoa(JSON.stringify({ test: true, at: new Date() })),
  }));
  try {
    const input = { StreamName: stream, Records };
    const answer = await kinesis<{ Records: { ErrorCode?: string }[] }>("PutRecords", input, { signal });
    return answer.Records.flatMap(({ ErrorCode }) => ErrorCode ?? []);
  } catch (error) {
    return Records.map(() => (error as ApiError).code);
  }
}

async function putUntilStopped(stream: string, signal: AbortSignal, show: (tally: Tally) => void) {
  let tally = emptyTally;
  show(tally);
  await prepareStream(stream);
  while (!signal.aborted) {
    const began = performance.now();
    const longestMs = () => Math.max(tally.longestMs, performance.now() - began);
    // A call that hangs must show before it ends.
    const ticker = setInterval(() => show({ ...tally, longestMs: longestMs() }), 500);
    const codes = await put(stream, signal);
    clearInterval(ticker);
    if (signal.aborted) return;
    tally = {
      acknowledged: tally.acknowledged + recordsPerCall - codes.length,
      failed: tally.failed + codes.length,
      longestMs: longestMs(),
      lastCode: codes[0] ?? tally.lastCode,
    };
    show(tally);
    await sleep(pauseMs);
  }
}

export function TestPuts({ stream }: { stream: string }) {
  const [on, setOn] = useState(false);
  const [tally, setTally] = useState(emptyTally);
  const [error, setError] = useState<Error>();
  useEffect(() => {
    if (!on) return;
    const stop = new AbortController();
    setError(undefined);
    putUntilStopped(stream, stop.signal, setTally).catch((error) => {
      setError(error);
      setOn(false);
    });
    return () => stop.abort();
  }, [on, stream]);
  return (
    <div class="stack test-puts">
      <label class="row">
        <input type="checkbox" role="switch" checked={on} onChange={() => setOn(!on)} />
        <strong>Send test puts</strong>
        <small class="muted breakable">to {stream}, without retries</small>
      </label>
      <ErrorNotice error={error} />
      <div class="stats">
        <Stat label="Acknowledged" value={formatNumber(tally.acknowledged)} />
        <Stat label="Failed" value={formatNumber(tally.failed)} tone={tally.failed ? "bad" : undefined} />
        <Stat label="Longest wait" value={tally.longestMs ? formatDuration(tally.longestMs) : "–"} />
      </div>
      {tally.lastCode && <small class="muted breakable">Last error: {tally.lastCode}</small>}
      <PutsChart />
    </div>
  );
}
