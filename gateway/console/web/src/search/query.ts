// Converts a search between its form, its address, its request and its command.
import { shardstreamCommand } from "../lib/cli";
import { formatDateTime, formatMillis } from "../lib/format";
import { asDuration, parseTime, timeHelp } from "../lib/time";
import { both } from "../records/conditions";

const names = ["text", "key", "json", "from", "to", "shards", "regexp", "sequence", "where"] as const;

/** The text of each field. The address has the same names. */
export type Query = Record<(typeof names)[number], string>;

export interface SearchRequest {
  fromMs?: number;
  toMs?: number;
  shards?: number[];
  key?: string;
  text?: string;
  regexp?: string;
  where?: string;
  pattern?: string;
  sequence?: string;
}

/** Rewrites a fixed time. A relative or invalid time stays as it is. */
function rewrite(time: string, format: (ms: number) => string): string {
  const ms = asDuration(time) ? undefined : parseTime(time);
  return ms === undefined ? time : format(ms);
}

const inUTC = (time = "") => rewrite(time, (ms) => new Date(ms).toISOString().replace(".000", ""));

function inLocalTime(time: string): string {
  const local = rewrite(time, (ms) => formatDateTime(ms) + (ms % 1000 ? formatMillis(ms) : ""));
  // When clocks go back, two instants have the same local time.
  return inUTC(local) === inUTC(time) ? local : time;
}

/** Returns the part of an address that selects records, or "" if the address starts no search. */
export const queryPart = (address: URLSearchParams) =>
  new URLSearchParams(names.flatMap((name) => address.getAll(name).map((value) => [name, value]))).toString();

export function fromAddress(address: URLSearchParams): Query {
  const query = Object.fromEntries(names.map((name) => [name, address.get(name) ?? ""])) as Query;
  return { ...query, from: inLocalTime(query.from), to: inLocalTime(query.to) };
}

/** Fixed times are in UTC, so that the address means the same in each time zone. */
export function toAddress(query: Partial<Query>): Record<string, string> {
  const entries = Object.entries({ ...query, from: inUTC(query.from), to: inUTC(query.to) });
  return Object.fromEntries(entries.filter(([, value]) => value));
}

/** Returns the problem of each field that the page reads itself. The gateway checks the other fields. */
export function problemsOf(query: Query): Partial<Query> {
  const { fromMs, toMs, shards } = toRequest(query, Date.now());
  const problems: Partial<Query> = {};
  if (query.from.trim() && fromMs === undefined) problems.from = timeHelp;
  if (query.to.trim() && toMs === undefined) problems.to = timeHelp;
  if (toMs! < fromMs!) problems.to = "The end is before the start.";
  if (shards?.some(Number.isNaN)) problems.shards = "Write shard numbers, like 0, 3, or all.";
  return problems;
}

const isPattern = (json: string) => json.trim().startsWith("{");

/** A pattern can't take a condition, so the condition then gets its own field. */
export function withCondition(query: Query, condition: string): Query {
  const name = isPattern(query.json) ? "where" : "json";
  return { ...query, [name]: both(query[name], condition) };
}

/**
 * With asOfMs, relative times count from that time, and later records are left out. The same query then has the same
 * matches in the page, its address, its download and its command.
 */
export function toRequest(query: Query, asOfMs?: number): SearchRequest {
  const { from, to, shards, key, text, regexp, json, sequence, where } = query;
  const [fromMs, toMs] = [from, to].map((time) => parseTime(time, asOfMs));
  const endsAsOf = asOfMs !== undefined && !sequence.trim() && (fromMs ?? 0) <= asOfMs;
  const allShards = shards.trim().toLowerCase() === "all";
  return {
    fromMs,
    toMs: endsAsOf ? Math.min(toMs ?? asOfMs, asOfMs) : toMs,
    shards: allShards
      ? undefined
      : shards.match(/[^\s,]+/g)?.map((shard) => Number(/^(?:shardId-)?0*(\d{1,9})$/i.exec(shard)?.[1])),
    key: key || undefined,
    text: text || undefined,
    regexp: regexp || undefined,
    pattern: isPattern(json) ? json.trim() : undefined,
    where: both(isPattern(json) ? "" : json, where) || undefined,
    sequence: sequence.trim() || undefined,
  };
}

export function toCommand(stream: string, query: Query, asOfMs?: number): string {
  const { fromMs, toMs, shards, key, text, regexp, where, pattern, sequence } = toRequest(query, asOfMs);
  const [from, until] =
    asOfMs === undefined
      ? [query.from, query.to].map((time) => asDuration(time) ?? inUTC(time).trim())
      : [fromMs, toMs].map((ms) => (ms === undefined ? "" : new Date(ms).toISOString()));
  const shard = shards?.join(",");
  const flags = {
    format: "json",
    from,
    until,
    shard,
    key,
    regexp,
    where,
    pattern,
    sequence,
  };
  return shardstreamCommand("search", text ? [stream, text] : [stream], flags);
}
