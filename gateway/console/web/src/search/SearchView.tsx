import { useEffect, useMemo, useState } from "preact/hooks";
import { plural } from "../lib/format";
import { currentQuery, replaceQuery, streamHref, useRoute } from "../lib/router";
import { pageSize, RecordList } from "../records/RecordList";
import { layout } from "../records/view";
import { byArrival, roomAfter, toRows, type Row } from "../tail/rows";
import { Button, Card, Code, Dialog, Field, Lead, type Answer, type Tone } from "../ui";
import { DownloadDialog } from "./Download";
import {
  fromAddress,
  problemsOf,
  queryPart,
  toAddress,
  toCommand,
  toRequest,
  withCondition,
  type Query,
} from "./query";
import { Gaps, Reasons, ScanMeter } from "./status";
import { useSearch, type Search } from "./useSearch";
import "./search.css";

/** A search first stops after this many matches, because a broad query is often only a first look. */
const firstMatches = 200;

function room(found: Row[], earlier: number) {
  const toReachPage = (Number(currentQuery().get("page")) || 0) * pageSize;
  return Math.min(
    roomAfter(found),
    earlier > 0 ? Infinity : Math.max(firstMatches, Math.floor(toReachPage)) - found.length,
  );
}

const fields: Record<keyof Query, [label: string, placeholder: string]> = {
  text: ["Data contains", "any text, in any case"],
  key: ["Partition key", "user-7 or user-*"],
  json: ["JSON condition or pattern", '$.total > 10, or {"status":["failed"]}'],
  from: ["From", "15m or 14:30"],
  to: ["Until", "2026-01-31 14:30"],
  shards: ["Shards", "0, 3"],
  regexp: ["Regular expression", "order-47\\d\\d"],
  sequence: ["Sequence number", "4968…"],
  where: ["Further condition", ""],
};

const isValid = (query: Query) => Object.keys(problemsOf(query)).length === 0;

function addressOf(query: Query) {
  const filled = Object.entries(toAddress(query));
  return [...(filled.length > 0 ? filled : [["text", ""]]), ...layout()]; // an address without a query starts no search
}

export function SearchView({ stream }: { stream: string }) {
  const address = useRoute().query;
  const [query, setQuery] = useState(() => fromAddress(address));
  const [problems, setProblems] = useState<Partial<Query>>({});
  const [dialog, setDialog] = useState<"download" | "command">();
  const search = useSearch(stream, { convert: toRows, room });
  const { state, request, progress } = search;
  const rows = useMemo(() => progress?.matches.toSorted(byArrival) ?? [], [progress]);
  const closeDialog = () => setDialog(undefined);

  // A link, or the browser's Back, starts the search of its address.
  useEffect(() => {
    const linked = fromAddress(address);
    setQuery(linked);
    setProblems(problemsOf(linked));
    closeDialog();
    if (queryPart(address) && isValid(linked)) search.start(toRequest(linked));
    else search.clear();
  }, [queryPart(address)]);

  useEffect(() => {
    if (request?.sequence && rows.length > 0 && !address.has("record")) replaceQuery({ record: rows[0].id });
  }, [rows[0]]);

  function check() {
    setProblems(problemsOf(query));
    return isValid(query);
  }

  function submit(event: Event) {
    event.preventDefault();
    if (check()) run(query);
  }

  function run(query: Query) {
    const next = addressOf(query);
    replaceQuery({ record: "" });
    if (queryPart(new URLSearchParams(next)) === queryPart(address)) search.start(toRequest(query));
    else location.assign(streamHref(stream, "search", next));
  }

  return (
    <>
      <Card>
        <form role="search" onSubmit={submit}>
          <div class="search-fields">
            {(Object.keys(fields) as (keyof Query)[])
              .filter((name) => name !== "where" || address.has(name))
              .map((name) => (
                <Field label={fields[name][0]} error={problems[name]}>
                  <input
                    type="search"
                    spellcheck={false}
                    autocapitalize="off"
                    placeholder={fields[name][1]}
                    value={query[name]}
                    onInput={(event) => setQuery({ ...query, [name]: event.currentTarget.value })}
                  />
                </Field>
              ))}
          </div>
          <div class="actions">
            <small class="muted">
              A record must match all fields that you fill in. The search decodes KPL aggregates and gzip.
            </small>
            <Button onClick={() => check() && setDialog("command")}>CLI command</Button>
            <Button type="submit" variant="primary">
              Search
            </Button>
          </div>
        </form>
      </Card>
      {state !== "idle" && (
        <div class="row spread">
          <div>
            <div role="status">
              <Lead {...describe(search)} />
            </div>
            <ScanMeter progress={progress} />
          </div>
          <div class="row">
            {state === "running" && <Button onClick={search.cancel}>Cancel</Button>}
            {(state === "full" || state === "cancelled") && <Button onClick={search.resume}>Continue</Button>}
            {(state === "blocked" || (state === "failed" && progress)) && (
              <Button onClick={search.resume}>Try again</Button>
            )}
            {rows.length > 0 && <Button onClick={() => setDialog("download")}>Download</Button>}
          </div>
        </div>
      )}
      <Gaps search={search} />
      <Reasons search={search} />
      {rows.length > 0 && (
        <Card>
          <RecordList
            rows={rows}
            caption=""
            oldestFirst
            stream={stream}
            sought={request!}
            onCondition={(condition) => run(withCondition(fromAddress(address), condition))}
            onKey={(key) => run({ ...fromAddress(address), key })}
          />
        </Card>
      )}
      {dialog === "download" && <DownloadDialog stream={stream} request={request!} onClose={closeDialog} />}
      {dialog === "command" && (
        <Dialog title="Search in a terminal" onClose={closeDialog}>
          <Code label="Shell">{toCommand(stream, query)}</Code>
          <p class="muted">The command prints every match in full, as JSON lines.</p>
        </Dialog>
      )}
    </>
  );
}

function describe({ state, progress }: Search<Row>): Answer & { tone?: Tone } {
  const count = progress?.matches.length ?? 0;
  const found = `Found ${count ? plural(count, "record") : "no record"}`;
  switch (state) {
    case "running":
      return { headline: "Searching…", rest: count ? ` ${found} so far.` : "" };
    case "full":
      return { headline: `${found} so far.`, rest: " Continue for more, or download all matches." };
    case "cancelled":
      return { headline: "You stopped the search.", rest: ` ${found} so far.` };
    case "blocked":
      return {
        headline: "The search is incomplete.",
        rest: ` ${found} in the readable shards.`,
        tone: "warn",
      };
    case "failed":
      return { headline: "The search failed.", rest: progress ? ` ${found} before that.` : "", tone: "bad" };
    default:
      return { headline: `${found}.`, rest: " The search is complete." };
  }
}
