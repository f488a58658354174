import { capitalize, formatDuration, formatNumber, plural } from "../lib/format";
import { streamHref } from "../lib/router";
import type { Answer } from "../ui";
import { badgeOf, type Trouble } from "./troubles";

/** The libraries of applications, which keep their checkpoints in a lease table. */
const libraries: Record<string, string> = {
  kcl: "KCL",
  vmware: "VMware KCL",
  harlow: "Harlow",
  redpanda: "Redpanda Connect",
  lifion: "Lifion",
};

export const kindName = (kind: string) => libraries[kind] ?? capitalize(kind);

export interface Lag {
  records: number;
  seconds: number;
  estimated?: boolean;
}

/** The stream is empty if an application's table does not identify it. */
export type ConsumerId = { name: string; stream: string; kind: string };

export interface Consumer extends ConsumerId {
  lag: Lag | null;
  problem?: string;
  unknownShards: number;
  workers: number;
  /** Only a consumer that the cluster runs has an ARN. */
  arn?: string;
  queueArn?: string;
  deadLetters?: number;
  standby?: boolean;
  troubles?: Trouble[];
  /** The list of a large cluster has no progress. */
  mapping?: {
    function: string;
    enabled: boolean;
    unpacks?: boolean;
    onFailure?: string;
    progress?: MappingProgress;
  };
}

/** The response of GET consumers. */
export interface ConsumerListing {
  consumers: Consumer[];
  problem: string;
  /** The troubles of some consumers are unknown. */
  unmeasured: boolean;
  ageMs: number;
}

/** See lag.FailingBatch in admin/lag. */
export interface FailingBatch {
  id: string;
  shard: number;
  firstSequence: string;
  lastSequence: string;
  firstArrivalMs: number;
  lastArrivalMs: number;
  records: number;
  span: number;
  endsWindow?: boolean;
}

export interface MappingProgress {
  unattended: boolean;
  handled: number;
  filtered: number;
  notJson: number;
  skipped: number;
  discarded: number;
  expired: number;
  failingShards: number;
  failingBatches?: FailingBatch[];
  error?: string;
  errorMs?: number;
  failureRecords?: { shard: number; atMs: number; record: string }[];
}

export interface ConsumerShard {
  shard: number;
  state: "started" | "unread" | "latest" | "finished" | "unknown" | "foreign";
  owner?: string;
  checkpoint?: string;
  oldestSequence?: string;
  renewedMs?: number;
  active: boolean;
  error?: string;
  lag: Lag | null;
}

export const hasTable = ({ kind }: ConsumerId) => Object.hasOwn(libraries, kind);
export const hasWorkers = (consumer: ConsumerId) => hasTable(consumer) && consumer.kind !== "harlow";

/** A mapping's name is a UUID, so people know it by its function. */
export const titleOf = ({ name, mapping }: Consumer) => mapping?.function ?? name;

/** Returns why a consumer loses records or does not finish them. The badge is the short form of the answer. */
export function obstacleOf(consumer: Consumer): (Answer & { badge: string }) | undefined {
  const { mapping, troubles = [] } = consumer;
  const facts = troubles.map((t) => t.what);
  if (mapping?.enabled === false) facts.unshift("is paused");
  if (facts.length === 0) return undefined;
  const [first] = troubles;
  const more = facts.slice(1).map((fact) => ` It ${fact}.`);
  return {
    badge: first ? badgeOf(first) : "Paused",
    headline: `${titleOf(consumer)} ${facts[0]}.`,
    rest: more.join(""),
  };
}

export function consumerHref({ name, stream, kind, arn }: Consumer, inTab: boolean) {
  if (kind === "channel" && arn) return `#/channels/${name}?${new URLSearchParams({ arn })}`;
  return inTab
    ? streamHref(stream, "consumers", { name, kind })
    : `#/consumers?${new URLSearchParams({ name, kind, stream })}`;
}

/** A total omits the shards without a known position, so a total of 0 then says nothing. */
export function formatBehind({ lag, unknownShards }: Consumer) {
  if (!lag || (unknownShards > 0 && lag.records === 0)) return "unknown";
  return `${unknownShards > 0 ? "at least " : ""}${formatNumber(lag.records)}`;
}

export function formatOldest(lag: Lag | null) {
  if (!lag?.records) return "–";
  return `${lag.estimated ? "at most " : ""}${formatDuration(lag.seconds * 1000)}`;
}

const describeLag = (lag: Lag) =>
  `${plural(lag.records, "record")}, and the oldest has waited ${formatOldest(lag)}`;

/** Sorts by whole minutes of lag, so that consumers that keep up do not swap rows at every poll. */
export function sortByLag(consumers: Consumer[]) {
  const minutes = ({ lag }: Consumer) => Math.floor((lag?.seconds ?? 0) / 60);
  return [...consumers].sort((a, b) => minutes(b) - minutes(a));
}

export const isStopped = (c: Consumer) => !!c.troubles?.some(({ reason }) => reason === "stopped");

/** Returns the consumers that have a lag, the furthest behind first. */
export const lagging = (consumers: Consumer[]) =>
  consumers
    .filter((c) => c.lag?.records)
    .sort((a, b) => Math.round(b.lag!.seconds - a.lag!.seconds) || b.lag!.records - a.lag!.records);

/** Describes the first consumer that has a trouble, or else the one that is furthest behind. */
export function summarize(consumers: Consumer[]): Answer {
  const [worst] = lagging(consumers);
  const unknown = consumers.filter((c) => !c.lag || c.unknownShards > 0).length;
  const caveat = unknown > 0 ? ` The lag of ${plural(unknown, "consumer")} is not fully known.` : "";
  const stuck =
    consumers.find((c) => c.troubles?.some((t) => t.attention)) ?? consumers.find((c) => c.troubles);
  if (stuck) {
    const { headline, rest } = describe(stuck);
    return { headline, rest: rest + caveat };
  }
  if (!worst) return { headline: caveat ? "" : "All consumers have caught up.", rest: caveat };
  return { headline: `${titleOf(worst)} is furthest behind`, rest: `: ${describeLag(worst.lag!)}.${caveat}` };
}

export function describe(consumer: Consumer): Answer {
  const { lag, problem, unknownShards } = consumer;
  const name = titleOf(consumer);
  if (!lag) return { headline: `The lag of ${name} is unknown`, rest: `: ${problem}.` };
  const caveat =
    unknownShards > 0 ? ` This omits ${plural(unknownShards, "shard")} without a known position.` : "";
  const obstacle = obstacleOf(consumer);
  if (obstacle) {
    const behind = lag.records > 0 ? ` It is behind by ${describeLag(lag)}.` : "";
    return { headline: obstacle.headline, rest: obstacle.rest + behind + caveat };
  }
  if (lag.records === 0 && unknownShards > 0) {
    return {
      headline: `The lag of ${name} is unknown`,
      rest: `: it has no known position in ${plural(unknownShards, "shard")}.`,
    };
  }
  if (lag.records === 0) return { headline: `${name} has caught up.`, rest: "" };
  return { headline: `${name} is behind`, rest: ` by ${describeLag(lag)}.${caveat}` };
}
