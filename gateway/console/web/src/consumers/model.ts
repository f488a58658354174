import { formatDuration, plural } from "../lib/format";
import { streamHref } from "../lib/router";

export const kindNames = {
  kcl: "KCL",
  vmware: "VMware KCL",
  harlow: "Harlow",
  redpanda: "Redpanda Connect",
  lifion: "Lifion",
  "fan-out": "Fan-out",
  queue: "Queue",
};

export interface Lag {
  records: number;
  seconds: number;
  estimated?: boolean;
}

/** The stream is empty if an application's table does not identify it. */
export type ConsumerId = { name: string; stream: string; kind: keyof typeof kindNames };

export interface Consumer extends ConsumerId {
  lag: Lag | null;
  problem?: string;
  unknownShards: number;
  workers: number;
  queueArn?: string;
  deadLetters?: number;
}

export interface ConsumerShard {
  shard: number;
  state: "started" | "unread" | "latest" | "finished" | "unknown" | "foreign";
  owner?: string;
  checkpoint?: string;
  renewedMs?: number;
  active: boolean;
  lag: Lag | null;
}

export const hasTable = ({ kind }: ConsumerId) => kind !== "fan-out" && kind !== "queue";
export const hasWorkers = (consumer: ConsumerId) => hasTable(consumer) && consumer.kind !== "harlow";

export function consumerHref({ name, stream, kind }: ConsumerId, inTab: boolean) {
  return inTab
    ? streamHref(stream, "consumers", { name, kind })
    : `#/consumers?${new URLSearchParams({ name, kind, stream })}`;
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

/** Says how many consumers read, and which is furthest behind. */
export function summarize(consumers: Consumer[], subject: string) {
  const sentences = [`${subject} has ${plural(consumers.length, "consumer")}.`];
  const [worst] = consumers
    .filter((c) => c.lag?.records)
    .sort((a, b) => Math.round(b.lag!.seconds - a.lag!.seconds) || b.lag!.records - a.lag!.records);
  const unknown = consumers.filter((c) => !c.lag || c.unknownShards > 0).length;
  if (worst) sentences.push(`${worst.name} is furthest behind: ${describeLag(worst.lag!)}.`);
  if (unknown > 0) sentences.push(`The lag of ${plural(unknown, "consumer")} is not fully known.`);
  if (!worst && unknown === 0) sentences.push("No records wait.");
  return sentences.join(" ");
}

export function describe({ name, lag, problem, unknownShards }: Consumer) {
  if (!lag) return `The lag of ${name} is unknown: ${problem}.`;
  const known = lag.records > 0 ? `${name} is behind by ${describeLag(lag)}.` : `${name} has caught up.`;
  return unknownShards > 0
    ? `${known} This omits ${plural(unknownShards, "shard")} without a known position.`
    : known;
}
