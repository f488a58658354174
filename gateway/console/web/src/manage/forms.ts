// Describes each form as data. FormDialog shows any of them.
import { toBase64 } from "../lib/base64";
import { shardstreamCommand } from "../lib/cli";
import { formatNumber } from "../lib/format";
import { streamHref } from "../lib/router";
import { sizeLimitOf, type StreamSummary } from "../streams/summary";
import type { Deletion } from "./Deletion";
import type { QueueDetails, Reader, Stream } from "./model";
import { consumerResource, isAWSRetention, policyResource, streamResource } from "./terraform";

/** The text of each field, by the field's name. */
export type Values<Name extends string = string> = Record<Name, string>;

export interface Field<Name extends string = string> {
  label: string;
  hint?: string;
  initial?: string | number;
  placeholder?: string;
  /** The browser refuses other text, and shows the hint. */
  pattern?: string;
  kind?: "number" | "lines";
  /** Labels by value. A field with choices is a drop-down list. */
  choices?: Record<string, string>;
  optional?: boolean;
  /** Returns why a filled field is wrong. By default, a number must be a whole one. */
  check?(values: Values<Name>): string | undefined;
  shown?(values: Values<Name>): boolean;
}

/** A Kinesis operation, or a PUT to a route of the console's API with its equivalent command. */
export type Call =
  | { operation: string; input: object }
  | { operation: string; input: object; headers: Record<string, string>; command: string }
  | { route: string; input: object; command: string };

/** A form makes one call. It leaves AWS's limits to the server, so that people see AWS's errors. */
export interface Form<Name extends string = string> {
  title: string;
  submit: string;
  explanation?: string;
  destructive?: boolean;
  fields: Record<Name, Field<NoInfer<Name>>>;
  call(values: Values<NoInfer<Name>>): Call;
  /** Returns the resource after the change, or a note that says why there is none. */
  terraform(values: Values<NoInfer<Name>>): string | { note: string };
  /** Reports whether the form may be sent. */
  confirmed?(values: Values<NoInfer<Name>>): boolean;
  /** Returns a warning if these values lose data. */
  warning?(values: Values<NoInfer<Name>>): string | undefined;
  /** Returns the change whose effect the form must show before it is sent. */
  deletion?(values: Values<NoInfer<Name>>): Deletion | undefined;
  /** Describes the call's output. A form with a receipt stays open, and sends the same values again only on request. */
  receipt?(output: Record<string, unknown>): string;
  /** Returns a link that shows the effect of the call. */
  next?(): { text: string; href: string };
}

/** Lets the compiler check the names of a form's fields. */
function form<Name extends string>(description: Form<Name>): Form {
  return description;
}

export function initialValues({ fields }: Form): Values {
  return Object.fromEntries(
    Object.entries(fields).map(([name, field]) => [name, String(field.initial ?? "")]),
  );
}

const maxInt32 = 2 ** 31 - 1;

function checkWhole(text: string, least = 0, most = maxInt32) {
  const n = Number(text);
  if (Number.isInteger(n) && n >= least && n <= most) return undefined;
  return `Enter a whole number from ${formatNumber(least)} to ${formatNumber(most)}.`;
}

/** Returns why a field is wrong. The browser reports an empty one. */
export function problemOf(name: string, field: Field, values: Values) {
  if (values[name] === "") return undefined;
  if (field.check) return field.check(values);
  return field.kind === "number" ? checkWhole(values[name]) : undefined;
}

export const modes: Record<string, string> = { ON_DEMAND: "On demand", PROVISIONED: "Provisioned" };

const nameField = {
  label: "Name",
  pattern: "[\\w.\\-]{1,128}",
  hint: "Up to 128 letters (A to Z), digits, hyphens, underscores and periods. No spaces.",
};
const modeField = {
  label: "Mode",
  choices: modes,
  hint: "An on-demand stream adds shards under load, and can have queues. In provisioned mode, you set the shard count.",
};

export const createStream = () =>
  form({
    title: "Create stream",
    submit: "Create",
    fields: {
      name: nameField,
      mode: { ...modeField, initial: "ON_DEMAND" },
      shards: { label: "Shards", kind: "number", initial: 2, shown: ({ mode }) => mode === "PROVISIONED" },
    },
    call: ({ name, mode, shards }) => ({
      operation: "CreateStream",
      input: {
        StreamName: name,
        StreamModeDetails: { StreamMode: mode },
        ShardCount: mode === "PROVISIONED" ? Number(shards) : undefined,
      },
    }),
    terraform: ({ name, mode, shards }) =>
      streamResource({ name, mode, shards: Number(shards), retentionHours: 24, tags: {} }),
  });

export const putRecord = (streamName: string, summary?: StreamSummary) =>
  form({
    title: "Put a record",
    submit: "Put",
    explanation: `Every consumer of ${streamName} gets this record.`,
    fields: {
      key: { label: "Partition key", placeholder: "customer-42", hint: "The key's hash selects the shard." },
      data: {
        label: "Data",
        kind: "lines",
        placeholder: '{"hello":"world"}',
        optional: true,
        hint: "Text, stored as UTF-8.",
      },
    },
    call: ({ key, data }) => ({
      operation: "PutRecord",
      input: { StreamName: streamName, PartitionKey: key, Data: toBase64(data) },
    }),
    terraform: () => ({ note: "Terraform's AWS provider has no resource for records." }),
    confirmed: () => !summary?.state?.refusal,
    receipt: (output) => `Stored in ${output.ShardId} with sequence number ${output.SequenceNumber}`,
    next: () => ({
      text: "See it in the live tail",
      href: streamHref(streamName, "tail", { live: String(Date.now()) }),
    }),
  });

const maxRetentionHours = 876_000;

export const changeRetention = (stream: Stream, isProtected?: boolean) =>
  form({
    title: "Change retention",
    submit: "Save",
    fields: {
      hours: {
        label: "Retention in hours",
        kind: "number",
        initial: stream.retentionHours,
        hint: "From 1 to 876,000. A week has 168 hours, and a year 8,760.",
        check: ({ hours }) =>
          checkWhole(hours, 1, maxRetentionHours) ??
          (isProtected && Number(hours) < stream.retentionHours
            ? "A protected stream can't get a shorter retention."
            : undefined),
      },
    },
    call: ({ hours }) => retentionCall(stream, Number(hours)),
    terraform: ({ hours }) =>
      isAWSRetention(Number(hours))
        ? streamResource({ ...stream, retentionHours: Number(hours) })
        : { note: "Terraform's AWS provider can set only 24 to 8,760 hours." },
    deletion: ({ hours }) =>
      hours && Number(hours) < stream.retentionHours
        ? { stream: stream.name, retentionHours: Number(hours) }
        : undefined,
  });

function retentionCall({ name, retentionHours }: Stream, hours: number): Call {
  const isShorter = hours < retentionHours;
  if (isAWSRetention(hours)) {
    return {
      operation: isShorter ? "DecreaseStreamRetentionPeriod" : "IncreaseStreamRetentionPeriod",
      input: { StreamName: name, RetentionPeriodHours: hours },
    };
  }
  return {
    route: `streams/${name}/${isShorter ? "decrease" : "increase"}-retention`,
    input: { retentionHours: hours },
    command: shardstreamCommand("stream retention", [name, `${hours}h`], {}),
  };
}

const sizeUnits: Record<string, number> = { TiB: 2 ** 40, GiB: 2 ** 30, MiB: 2 ** 20, KiB: 2 ** 10, B: 1 };

const largestUnitOf = (bytes: number) =>
  Object.keys(sizeUnits).find((unit) => bytes % sizeUnits[unit] === 0) ?? "B";
const exactSize = (bytes: number) => bytes / sizeUnits[largestUnitOf(bytes)] + largestUnitOf(bytes);

function checkSizeLimit(bytes: number, stream: StreamSummary) {
  if (bytes === 0) return undefined; // no limit
  if (bytes < sizeUnits.MiB) return "A size limit must be at least 1 MiB.";
  if (!Number.isSafeInteger(bytes)) return "A size limit must be below 8,192 TiB.";
  const isTighter = bytes < (sizeLimitOf(stream) ?? Infinity);
  return stream.protected && isTighter ? "A protected stream can't get a lower size limit." : undefined;
}

export function changeSizeLimit(stream: StreamSummary) {
  const { name, maxBytes } = stream;
  const unit = maxBytes ? largestUnitOf(maxBytes) : "GiB";
  const bytesOf = ({ size, unit }: Values<"size" | "unit">) => Math.ceil(Number(size) * sizeUnits[unit]);
  return form({
    title: "Change size limit",
    submit: "Save",
    explanation:
      "Above its limit, the stream deletes its oldest records, even if consumers have not read them.",
    fields: {
      size: {
        label: "Size limit",
        kind: "number",
        initial: maxBytes && maxBytes / sizeUnits[unit],
        optional: true,
        hint: "It counts one copy of the records, before the brokers compress them. Leave it empty for no limit.",
        check: (values) => checkSizeLimit(bytesOf(values), stream),
      },
      unit: {
        label: "Unit",
        initial: unit,
        choices: Object.fromEntries(Object.keys(sizeUnits).map((unit) => [unit, unit])),
      },
    },
    call: (values) => ({
      route: `streams/${name}/max-size`,
      input: { maxBytes: bytesOf(values) },
      command: shardstreamCommand("stream retention", [name], {
        "max-size": bytesOf(values) ? exactSize(bytesOf(values)) : "off",
      }),
    }),
    deletion: (values) => (bytesOf(values) > 0 ? { stream: name, maxBytes: bytesOf(values) } : undefined),
    terraform: () => ({ note: "Terraform's AWS provider has no setting for a size limit." }),
  });
}

export const changeMode = (stream: Stream) =>
  form({
    title: "Change mode",
    submit: "Save",
    explanation: "The stream keeps its shards and records.",
    fields: { mode: { ...modeField, initial: stream.mode } },
    call: ({ mode }) => ({
      operation: "UpdateStreamMode",
      input: { StreamARN: stream.arn, StreamModeDetails: { StreamMode: mode } },
    }),
    terraform: ({ mode }) => streamResource({ ...stream, mode }),
  });

export const changeShardCount = (stream: Stream) =>
  form({
    title: "Change shard count",
    submit: "Save",
    explanation: "The stream splits and merges shards until all have equal ranges. Puts and reads continue.",
    fields: {
      shards: {
        label: "Shards",
        kind: "number",
        initial: stream.shards,
        hint: `From ${Math.ceil(stream.shards / 2)} to ${stream.shards * 2} in one step.`,
      },
    },
    call: ({ shards }) => ({
      operation: "UpdateShardCount",
      input: { StreamName: stream.name, TargetShardCount: Number(shards), ScalingType: "UNIFORM_SCALING" },
    }),
    terraform: ({ shards }) => streamResource({ ...stream, shards: Number(shards) }),
  });

export const changeRecordSize = (stream: Stream) =>
  form({
    title: "Change record size",
    submit: "Save",
    explanation: "The limit applies to new records.",
    fields: {
      size: {
        label: "Largest record in KiB",
        kind: "number",
        initial: stream.maxRecordKiB,
        hint: "From 1,024 to 10,240.",
      },
    },
    call: ({ size }) => ({
      operation: "UpdateMaxRecordSize",
      input: { StreamARN: stream.arn, MaxRecordSizeInKiB: Number(size) },
    }),
    terraform: ({ size }) => streamResource({ ...stream, maxRecordKiB: Number(size) }),
  });

export const startEncryption = (stream: Stream) =>
  form({
    title: stream.encryptionKey ? "Change key" : "Start encryption",
    submit: "Save",
    explanation:
      "Gateways encrypt new records with this key. Older records stay as they are. If you lose a key, you lose its records.",
    fields: {
      key: {
        label: "Key",
        initial: stream.encryptionKey ?? "alias/aws/kinesis",
        hint: "An alias, id or ARN from the gateway's keyring or key service.",
      },
    },
    call: ({ key }) => ({
      operation: "StartStreamEncryption",
      input: { StreamName: stream.name, EncryptionType: "KMS", KeyId: key.trim() },
    }),
    terraform: ({ key }) => streamResource({ ...stream, encryptionKey: key.trim() }),
  });

export const stopEncryption = (stream: Stream) =>
  form({
    title: "Stop encryption",
    submit: "Stop",
    explanation: "Brokers store new records unencrypted. Older records need their key until they expire.",
    destructive: true,
    fields: {},
    call: () => ({
      operation: "StopStreamEncryption",
      input: { StreamName: stream.name, EncryptionType: "KMS", KeyId: stream.encryptionKey },
    }),
    terraform: () => streamResource({ ...stream, encryptionKey: undefined }),
  });

export const setCompression = (stream: Stream, initial: string) =>
  form({
    title: "Change compression",
    submit: "Save",
    explanation:
      "Gateways compress new records. Older records stay as they are, and clients see no difference.",
    fields: {
      compression: {
        label: "Method",
        initial,
        choices: { default: "Default", fast: "Fast (S2)", small: "Small (zstd)", off: "Off" },
        hint: "The default is the gateways' --default-compression, or off for an encrypted stream.",
      },
    },
    call: ({ compression }) => ({
      route: `streams/${stream.name}/compression`,
      input: { compression },
      command: shardstreamCommand("stream compression", [stream.name, compression]),
    }),
    terraform: () => ({ note: "Terraform's AWS provider has no setting for compression." }),
  });

export const setProtection = (stream: Stream, wanted: boolean) =>
  form({
    title: wanted ? "Protect from deletion" : "Remove protection",
    submit: wanted ? "Protect" : "Remove",
    explanation: wanted
      ? "DeleteStream and terraform destroy then fail, and so do a trim, a shorter retention and a lower size limit. Clients can still delete queues and consumers."
      : "Every access key with the permission DeleteStream can then delete this stream.",
    destructive: !wanted,
    fields: {},
    call: () => ({
      route: `streams/${stream.name}/protection`,
      input: { protected: wanted },
      command: shardstreamCommand(wanted ? "stream protect" : "stream unprotect", [stream.name]),
    }),
    terraform: () => ({ note: "Terraform's AWS provider has no setting for protection." }),
  });

function examplePolicy(arn: string) {
  const Principal = { AWS: `arn:aws:iam::${arn.split(":")[4]}:user/analyst` };
  const Action = ["DescribeStreamSummary", "ListShards", "GetShardIterator", "GetRecords"];
  const statement = {
    Effect: "Allow",
    Principal,
    Action: Action.map((name) => `kinesis:${name}`),
    Resource: arn,
  };
  return JSON.stringify({ Version: "2012-10-17", Statement: [statement] }, null, 2);
}

export const setPolicy = (stream: Stream, policy: string) =>
  form({
    title: policy ? "Change policy" : "Add policy",
    submit: "Save",
    explanation: policy
      ? undefined
      : "This example lets the user analyst read the stream. Change it before you save.",
    fields: {
      policy: {
        label: "Policy",
        kind: "lines",
        initial: policy || examplePolicy(stream.arn),
        hint: "An explicit Deny takes precedence, also for your own access key. A statement with a condition never allows.",
      },
    },
    call: ({ policy }) => ({
      operation: "PutResourcePolicy",
      input: { ResourceARN: stream.arn, Policy: policy },
    }),
    terraform: ({ policy }) => policyResource(stream.name, stream.arn, policy),
  });

export const removePolicy = (stream: Stream) =>
  form({
    title: "Remove policy",
    submit: "Remove",
    explanation:
      "Each access key then has only its own permissions. The policy's Deny statements no longer apply.",
    destructive: true,
    fields: {},
    call: () => ({ operation: "DeleteResourcePolicy", input: { ResourceARN: stream.arn } }),
    terraform: () => ({ note: "In Terraform, remove the aws_kinesis_resource_policy resource, and apply." }),
  });

export const setTag = (stream: Stream, existingKey?: string) =>
  form({
    title: existingKey ? `Change tag ${existingKey}` : "Add tag",
    submit: "Save",
    fields: {
      key: { label: "Key", initial: existingKey, shown: () => !existingKey },
      value: { label: "Value", initial: existingKey && stream.tags?.[existingKey], optional: true },
    },
    call: ({ key, value }) => ({
      operation: "AddTagsToStream",
      input: { StreamName: stream.name, Tags: { [key]: value } },
    }),
    terraform: ({ key, value }) =>
      streamResource({ ...stream, tags: stream.tags && { ...stream.tags, [key]: value } }),
    warning: ({ key }) =>
      !existingKey && Object.hasOwn(stream.tags ?? {}, key)
        ? `This replaces the tag's value “${stream.tags![key]}”.`
        : undefined,
  });

export const removeTag = (stream: Stream, key: string) =>
  form({
    title: `Remove tag ${key}`,
    submit: "Remove",
    explanation: "The stream keeps its other tags.",
    destructive: true,
    fields: {},
    call: () => ({ operation: "RemoveTagsFromStream", input: { StreamName: stream.name, TagKeys: [key] } }),
    terraform: () => {
      const tags = { ...stream.tags };
      delete tags[key];
      return streamResource({ ...stream, tags });
    },
  });

export const deleteStream = (stream: Stream) =>
  form({
    title: `Delete stream ${stream.name}`,
    submit: "Delete",
    explanation: "This deletes all records and mappings of the stream.",
    destructive: true,
    fields: {
      name: { label: "Type the stream's name" },
      consumers: {
        label: "If it has fan-out consumers",
        initial: "refuse",
        choices: { refuse: "Do not delete the stream", delete: "Delete them too" },
      },
    },
    confirmed: ({ name }) => name === stream.name,
    call: ({ consumers }) => ({
      operation: "DeleteStream",
      input: { StreamName: stream.name, EnforceConsumerDeletion: consumers === "delete" || undefined },
    }),
    terraform: () => ({ note: "In Terraform, remove the aws_kinesis_stream resource, and apply." }),
  });

export const registerConsumer = (stream: Stream) =>
  form({
    title: "Register consumer",
    submit: "Register",
    explanation: "A fan-out consumer gets records pushed to it, and has its own read limit.",
    fields: { name: nameField },
    call: ({ name }) => ({
      operation: "RegisterStreamConsumer",
      input: { StreamARN: stream.arn, ConsumerName: name },
    }),
    terraform: ({ name }) => consumerResource(name, stream.arn),
  });

export const deregisterConsumer = (consumer: Reader) =>
  form({
    title: `Deregister consumer ${consumer.name}`,
    submit: "Deregister",
    explanation: "Applications can no longer subscribe as this consumer. The stream keeps its records.",
    destructive: true,
    fields: {},
    call: () => ({ operation: "DeregisterStreamConsumer", input: { ConsumerARN: consumer.arn } }),
    terraform: () => ({ note: "In Terraform, remove the aws_kinesis_stream_consumer resource, and apply." }),
  });

const noQueueResource = () => ({
  note: "Terraform's AWS provider has no resource for Kinesis queues, as of version 6.46.",
});

type QueueField = "visibility" | "maxReceives";

function queueFields(queue: QueueDetails): Record<QueueField, Field<QueueField>> {
  return {
    visibility: {
      label: "Visibility timeout in seconds",
      kind: "number",
      initial: queue.visibilitySeconds,
      hint: "If a worker does not acknowledge a record in this time, the queue redelivers the record.",
    },
    maxReceives: {
      label: "Maximum deliveries",
      kind: "number",
      initial: queue.maxReceives,
      optional: true,
      hint: "Then a record becomes a dead letter. Leave this empty for no limit.",
    },
  };
}

function queueAttributes({ visibility, maxReceives }: Values<QueueField>) {
  return {
    VisibilityTimeoutSeconds: Number(visibility),
    DeadLetterConfiguration: maxReceives
      ? { TargetType: "BUILT_IN", MaxReceiveCount: Number(maxReceives) }
      : { TargetType: "NONE" },
  };
}

export const createQueue = (stream: Stream) =>
  form({
    title: "Create queue",
    submit: "Create",
    fields: {
      name: { label: "Name" },
      start: {
        label: "Start with",
        initial: "LATEST",
        choices: { LATEST: "New records", TRIM_HORIZON: "The oldest record" },
      },
      ...queueFields({ visibilitySeconds: 30, maxReceives: 6 }),
    },
    call: (values) => ({
      operation: "CreateQueue",
      input: {
        QueueName: values.name,
        StreamConfigurationList: [{ StreamARN: stream.arn, StartingPosition: { Type: values.start } }],
        QueueAttributes: queueAttributes(values),
      },
    }),
    terraform: noQueueResource,
  });

export const changeQueue = (queue: Reader, details: QueueDetails) =>
  form({
    title: `Change queue ${queue.name}`,
    submit: "Save",
    fields: queueFields(details),
    call: (values) => ({
      operation: "UpdateQueue",
      input: { QueueARN: queue.arn, QueueAttributes: queueAttributes(values) },
    }),
    terraform: noQueueResource,
  });

export const deleteQueue = (queue: Reader) =>
  form({
    title: `Delete queue ${queue.name}`,
    submit: "Delete",
    explanation: "You lose the queue's progress and its list of dead letters. The stream keeps its records.",
    destructive: true,
    fields: { name: { label: "Type the queue's name" } },
    confirmed: ({ name }) => name === queue.name,
    call: () => ({ operation: "DeleteQueue", input: { QueueARN: queue.arn } }),
    terraform: noQueueResource,
  });
