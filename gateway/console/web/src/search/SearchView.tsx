import { useEffect, useState } from "preact/hooks";
import { api } from "../lib/api";
import { formatDateTime, plural } from "../lib/format";
import { usePoll } from "../lib/hooks";
import { currentQuery, replaceQuery, streamHref, useRoute } from "../lib/router";
import { pageSize, RecordList } from "../records/RecordList";
import { layout } from "../records/view";
import { roomAfter, toRows, type Row } from "../tail/rows";
import { Button, Card, Code, Dialog, Field, Lead, Loaded, Notice, type Answer, type Tone } from "../ui";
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

/** To reach the page of its address, a search does by itself what takes up to this many presses of Continue. */
const maxRunsToPage = 10;

const wantedPage = () => Math.floor(Number(currentQuery().get("page"))) || 1;

function room(found: Row[], earlier: number) {
  if (earlier > 0) return roomAfter(found);
  const wanted = Math.max(firstMatches, wantedPage() * pageSize);
  return Math.min(roomAfter(found, wantedPage() > 1 ? maxRunsToPage : 1), wanted - found.length);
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

/** A put that is in flight at a search's time needs this long to become readable. */
const settleMs = 250;

/** Writes the cluster's time into the address, which starts the search. */
async function fixTime(_: unknown, signal: AbortSignal) {
  const { nowMs = Date.now() } = await api<{ nowMs?: number }>("session", { signal });
  await new Promise((resolve) => setTimeout(resolve, settleMs));
  if (!signal.aborted) replaceQuery({ asof: new Date(nowMs).toISOString() });
}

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
  const rows = progress?.matches ?? [];
  const linked = fromAddress(address);
  const isWanted = queryPart(address) !== "" && isValid(linked);
  const asOfMs = Date.parse(address.get("asof") ?? "") || undefined;
  const clock = usePoll(isWanted && !asOfMs ? queryPart(address) : null, 2000, fixTime);
  const lacksPage = rows.length <= (wantedPage() - 1) * pageSize;
  const closeDialog = () => setDialog(undefined);

  // A link, or the browser's Back, fills the form and starts the search of its address.
  useEffect(() => {
    setQuery(linked);
    setProblems(problemsOf(linked));
    closeDialog();
  }, [queryPart(address)]);

  useEffect(() => {
    if (isWanted && asOfMs) search.start(toRequest(linked, asOfMs));
    else search.clear();
  }, [queryPart(address), asOfMs]);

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
    if (queryPart(new URLSearchParams(next)) === queryPart(address)) replaceQuery({ asof: "" });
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
      {isWanted && !asOfMs && <Loaded poll={clock}>{() => null}</Loaded>}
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
      {rows.length > 0 && lacksPage && state !== "running" && (
        <Notice tone="warn">
          The matches so far end before page {wantedPage()}, so this is their last page.
        </Notice>
      )}
      {rows.length > 0 && !(lacksPage && state === "running") && (
        <Card>
          <RecordList
            rows={rows}
            caption={asOfMs ? `As of ${formatDateTime(asOfMs)}.` : ""}
            oldestFirst
            stream={stream}
            sought={request!}
            onCondition={(condition) => run(withCondition(linked, condition))}
            onKey={(key) => run({ ...linked, key })}
          />
        </Card>
      )}
      {dialog === "download" && (
        <DownloadDialog stream={stream} request={request!} listed={rows} onClose={closeDialog} />
      )}
      {dialog === "command" && (
        <Dialog title="Search in a terminal" onClose={closeDialog}>
          <Code label="Shell">
            {toCommand(stream, query, JSON.stringify(query) === JSON.stringify(linked) ? asOfMs : undefined)}
          </Code>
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
