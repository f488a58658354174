import { useEffect } from "preact/hooks";
import { fromBase64 } from "../lib/base64";
import { formatBytes, formatNumber, plural, shardId } from "../lib/format";
import type { StoredRecord } from "../tail/rows";
import { Button, Dialog, Notice } from "../ui";
import type { SearchRequest } from "./query";
import { Gaps, ScanMeter } from "./status";
import { useSearch } from "./useSearch";

/** The page holds the whole file in memory. */
const maxBytes = 128 << 20;
const matchesPerStep = 10_000;

/** Returns a line with the members of `shardstream search --format json`. */
function toLine(record: StoredRecord): string {
  const { key, sequence, shard, arrivalMs, part, valueIndex, gzip, data = "" } = record;
  const text = fromBase64(data);
  const line = {
    partitionKey: key || undefined,
    sequenceNumber: sequence,
    shardId: shardId(shard),
    arrival: new Date(arrivalMs).toISOString(),
    part,
    valueIndex,
    gzip,
    ...(text === undefined ? { dataBase64: data } : { data: text }),
  };
  return JSON.stringify(line) + "\n";
}

function save(name: string, lines: string[]) {
  const href = URL.createObjectURL(new Blob(lines, { type: "application/jsonl" }));
  Object.assign(document.createElement("a"), { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), 60_000); // the browser reads the file after the click
}

function countMissing(listed: Props["listed"], found: Props["listed"]) {
  const sequences = new Set(found.map(({ sequence }) => sequence));
  return listed.filter(({ sequence }) => !sequences.has(sequence)).length;
}

interface Props {
  stream: string;
  request: SearchRequest;
  /** The matches that the user has seen. */
  listed: { sequence: string }[];
  onClose: () => void;
}

/** Repeats a search with uncut data, and saves all matches. It saves an incomplete file only on request. */
export function DownloadDialog({ stream, request, listed, onClose }: Props) {
  const search = useSearch(stream, {
    convert: (record) => [{ sequence: record.sequence, line: toLine(record) }],
    whole: true,
    room: (found) => (found.reduce((sum, { line }) => sum + line.length, 0) < maxBytes ? matchesPerStep : 0),
  });
  const { state, progress } = search;
  const matches = progress?.matches ?? [];
  const lines = matches.map(({ line }) => line);
  const deleted = state === "done" ? countMissing(listed, matches) : 0;
  const isComplete = state === "done" && deleted === 0 && !progress?.expired;
  const records = plural(lines.length, "record");
  useEffect(() => void search.start(request), []);
  useEffect(() => {
    if (isComplete) save(`${stream}.jsonl`, lines);
  }, [state]);
  const isStuck = state === "blocked" || state === "failed";
  const incomplete = !isComplete && state !== "idle" && state !== "running";
  return (
    <Dialog title="Download as JSON lines" onClose={onClose}>
      <p role="status">
        {isComplete
          ? `Saved ${records} with whole data as ${stream}.jsonl.`
          : `Collected ${records}${state === "done" ? ", and saved nothing yet" : " so far"}.`}
      </p>
      {state !== "done" && <ScanMeter progress={progress} />}
      <Gaps search={search} />
      {deleted > 0 && (
        <Notice tone="warn">
          The stream has deleted {formatNumber(deleted)} of the {plural(listed.length, "listed record")} since
          the search.
        </Notice>
      )}
      {state === "full" && (
        <Notice tone="warn">
          A download stops at about {formatBytes(maxBytes)}. Narrow the search, or use the CLI command.
        </Notice>
      )}
      <div class="actions">
        {incomplete && lines.length > 0 && (
          <Button onClick={() => save(`${stream}-incomplete.jsonl`, lines)}>Save {records}</Button>
        )}
        {isStuck && <Button onClick={search.resume}>Try again</Button>}
        <Button onClick={onClose}>{isComplete ? "Done" : "Cancel"}</Button>
      </div>
    </Dialog>
  );
}
