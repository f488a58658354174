// Reads settings with Kinesis operations, so that each part of the page needs only its own right.
import { useEffect } from "preact/hooks";
import { kinesis } from "../lib/api";
import { usePoll } from "../lib/hooks";
import type { QueueDetails, Reader, Stream, Tags } from "./model";

/** These calls share AWS's rate limits with applications, so the page makes few of them. */
const settledPauseMs = 15_000;
const changingPauseMs = 1000;

/** Polls slowly, except while isChanging reports a transition. */
export function useSetting<T>(key: string, load: () => Promise<T>, isChanging?: (data: T) => boolean) {
  const poll = usePoll(key, settledPauseMs, load);
  useEffect(() => {
    if (!poll.data || !isChanging?.(poll.data)) return;
    const timer = setTimeout(poll.refresh, changingPauseMs);
    return () => clearTimeout(timer);
  }, [poll.data]);
  return poll;
}

export const inTransition = ({ status }: { status: string }) => status !== "ACTIVE";

interface StreamSummary {
  StreamARN: string;
  StreamStatus: string;
  StreamModeDetails: { StreamMode: string };
  OpenShardCount: number;
  RetentionPeriodHours: number;
  MaxRecordSizeInKiB?: number;
  KeyId?: string;
  EnhancedMonitoring: { ShardLevelMetrics?: string[] }[];
}

export async function loadStream(name: string): Promise<Stream> {
  const output = await kinesis<{ StreamDescriptionSummary: StreamSummary }>("DescribeStreamSummary", {
    StreamName: name,
  });
  const summary = output.StreamDescriptionSummary;
  return {
    name,
    arn: summary.StreamARN,
    status: summary.StreamStatus,
    mode: summary.StreamModeDetails.StreamMode,
    shards: summary.OpenShardCount,
    retentionHours: summary.RetentionPeriodHours,
    maxRecordKiB: summary.MaxRecordSizeInKiB,
    encryptionKey: summary.KeyId,
    shardMetrics: summary.EnhancedMonitoring.flatMap((entry) => entry.ShardLevelMetrics ?? []),
  };
}

export async function loadTags(name: string): Promise<Tags> {
  const maxTags = 50;
  const output = await kinesis<{ Tags: { Key: string; Value?: string }[] }>("ListTagsForStream", {
    StreamName: name,
    Limit: maxTags,
  });
  return Object.fromEntries(output.Tags.map((tag) => [tag.Key, tag.Value ?? ""]));
}

/** Returns "" if the stream has no policy. */
export async function loadPolicy(arn: string): Promise<string> {
  const { Policy } = await kinesis<{ Policy: string }>("GetResourcePolicy", { ResourceARN: arn });
  return Policy === "{}" ? "" : Policy;
}

/** Returns the entries of all pages of a list. */
export async function listAll<Member extends string>(operation: string, input: object, member: Member) {
  type Entry = Record<string, string>;
  type Page = Record<Member, Entry[]> & { NextToken?: string };
  const entries: Entry[] = [];
  let token: string | undefined;
  do {
    const page: Page = await kinesis(operation, { ...input, NextToken: token });
    entries.push(...page[member]);
    token = page.NextToken;
  } while (token);
  return entries;
}

export async function loadConsumers(streamARN: string): Promise<Reader[]> {
  const entries = await listAll("ListStreamConsumers", { StreamARN: streamARN }, "Consumers");
  return entries.map((entry) => ({
    name: entry.ConsumerName,
    arn: entry.ConsumerARN,
    status: entry.ConsumerStatus,
  }));
}

export async function loadQueues(streamARN: string): Promise<Reader[]> {
  const entries = await listAll("ListQueues", { StreamFilter: [{ StreamARN: streamARN }] }, "QueueSummaries");
  return entries.map((entry) => ({ name: entry.QueueName, arn: entry.QueueARN, status: entry.QueueStatus }));
}

export async function loadChannels(streamARN: string): Promise<Reader[]> {
  const entries = await listAll(
    "ListChannels",
    { StreamFilter: [{ StreamARN: streamARN }] },
    "ChannelSummaries",
  );
  return entries.map((entry) => ({
    name: entry.ChannelName,
    arn: entry.ChannelARN,
    status: entry.ChannelStatus,
  }));
}

interface QueueOutput {
  QueueDescription: {
    QueueAttributes: {
      VisibilityTimeoutSeconds: number;
      DeadLetterConfiguration: { MaxReceiveCount?: number };
    };
  };
  ShardstreamBacklog?: { total?: { deadVisible?: string; deadInFlight?: string } };
}

export async function loadQueue(arn: string): Promise<QueueDetails> {
  const headers = { "Shardstream-Backlog": "true" };
  const output = await kinesis<QueueOutput>("DescribeQueue", { QueueARN: arn }, { headers });
  const attributes = output.QueueDescription.QueueAttributes;
  const backlog = output.ShardstreamBacklog;
  return {
    visibilitySeconds: attributes.VisibilityTimeoutSeconds,
    maxReceives: attributes.DeadLetterConfiguration.MaxReceiveCount,
    deadLetters:
      backlog && Number(backlog.total?.deadVisible ?? 0) + Number(backlog.total?.deadInFlight ?? 0),
  };
}
