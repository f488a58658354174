import { capitalize, plural } from "../lib/format";
import type { Answer, Tone } from "../ui";

export interface Finding {
  severity: "critical" | "warning" | "note";
  what: string;
  do?: string;
  consumer?: object;
  /** The kind of thing that needs attention, such as "disk". Absent if the finding only informs. */
  attention?: string;
}

export interface Gateway {
  name: string;
  version: string;
  cannotReach: { node: string; relay?: string }[];
}

export interface ClusterNode {
  node: string;
  state: string;
  reachable: boolean;
  problem?: string;
  zone: string;
  grpcAddress: string;
  raftRole: string;
  leads: number;
  replicas: number;
  inSync: number;
  diskFreeBytes: number;
  disk?: NodeDisk;
  version: string;
  startedMs: number;
}

export interface Move {
  kind: "drain" | "rebalance" | "catch-up";
  node?: string;
  replicasLeft: number;
  bytesLeft: number;
  /** -1 if unknown. */
  secondsLeft: number;
  blocked: string[];
}

export interface Cluster {
  healthy: boolean;
  ageMs: number;
  nodes: ClusterNode[];
  gateways?: Gateway[] | null;
  shards: { total: number; offline: number; belowMinInSync: number; underReplicated: number };
  findings: Finding[];
  moves: Move[];
  disks: Disks;
  backups: Backup[];
}

/** See health.Disks in admin/health. */
export interface Disks {
  capacityBytes: number;
  usedBytes: number;
  firstFull?: string;
  fullInSeconds?: number;
  unknown?: number;
}

/** See health.Backup in admin/health. */
export interface Backup {
  location: string;
  succeededMs?: number;
  failure?: string;
  failedMs?: number;
  failing?: boolean;
}

export interface Label {
  text: string;
  tone: Tone;
}

export const silentNodes = (cluster: Cluster) => cluster.nodes.filter((n) => !n.reachable).map((n) => n.node);

const isCritical = (cluster: Cluster) => cluster.findings.some((f) => f.severity === "critical");

export function healthLabel(cluster: Cluster): Label {
  if (cluster.healthy && cluster.findings.some((f) => f.attention))
    return { text: "Attention", tone: "warn" };
  if (cluster.healthy) return { text: "Healthy", tone: "good" };
  return isCritical(cluster) ? { text: "Critical", tone: "bad" } : { text: "Warning", tone: "warn" };
}

export function nodeLabel({ reachable, state }: ClusterNode): Label {
  if (!reachable)
    return state === "stopping" ? { text: "Stopped", tone: "warn" } : { text: "Down", tone: "bad" };
  if (state === "live") return { text: "Up", tone: "good" };
  return { text: capitalize(state), tone: state === "draining" ? "info" : "warn" };
}

/** Says which nodes are down, and what that means for clients. */
export function verdict(cluster: Cluster): Answer {
  const { nodes } = cluster;
  const silent = silentNodes(cluster);
  if (silent.length === nodes.length)
    return { headline: "This gateway reaches no broker", rest: ", so its puts and reads fail." };
  const who = new Set(cluster.findings.flatMap(({ attention }) => (attention ? [`${attention}s`] : [])));
  if (cluster.healthy && who.size > 0)
    return { headline: "The cluster is healthy", rest: `, but ${[...who].join(" and ")} need attention.` };
  if (cluster.healthy)
    return {
      headline: "The cluster is healthy",
      rest: `: ${plural(cluster.shards.total, "shard")} on ${plural(nodes.length, "node")}.`,
    };
  const rest = isCritical(cluster) ? " Some requests wait or fail." : " Puts and reads continue.";
  if (silent.length === 0) return { headline: "The cluster needs attention.", rest };
  return {
    headline: `${new Intl.ListFormat("en").format(silent)} ${silent.length === 1 ? "is" : "are"} down.`,
    rest,
  };
}

/** Sorts by severity. Within a severity, the findings with a remedy come first. */
export function remediesFirst(findings: Finding[]) {
  const rank = ({ severity }: Finding) => ["critical", "warning", "note"].indexOf(severity);
  return [...findings].sort((a, b) => rank(a) - rank(b) || Number(!a.do) - Number(!b.do));
}

export const shortenShardIds = (text: string) => text.replace(/\/shardId-0*(?=\d)/g, "/");

/** The space that a broker has for replicas. */
export interface NodeDisk {
  capacityBytes: number;
  usedBytes: number;
  /** At the current rates and retentions; absent if the disk never fills. */
  fullInSeconds?: number;
  streams: { name: string; bytes: number }[];
}
