import { forThisCluster } from "../lib/advice";
import { LagChart } from "../consumers/LagChart";
import type { Consumer } from "../consumers/model";
import { OldestRecords } from "../consumers/OldestRecords";
import { explainFirst } from "../consumers/troubles";
import { kinesis } from "../lib/api";
import { shardstreamCommand } from "../lib/cli";
import { formatBytes, formatDateTime, formatDuration, plural } from "../lib/format";
import {
  afterLast,
  Directory,
  type Entry,
  formatCount,
  type Kind,
  Status,
  StreamLink,
} from "../manage/Directory";
import { FormButton } from "../manage/FormDialog";
import type { Form } from "../manage/forms";
import { type Answer, Card, Code, Fact, Lead, Notice, PageHeader, Stat } from "../ui";

/** See lag.Channel in admin/lag. */
interface Progress {
  lag: { records: number; seconds: number };
  shards: { shard: number; oldestSequence?: string }[];
  expiresInSeconds?: number;
  troubles?: Consumer["troubles"];
  records: number;
  bytesOut: number;
  deadLetters: number;
  expired: number;
  deliveredMs?: number;
  lastObject?: string;
  error?: string;
  errorMs?: number;
  deadLetterReason?: string;
  deadLetterMs?: number;
  schemaVersion?: number;
  unknownFields?: number;
  unknownMs?: number;
  /** Only for callers who may read the stream. */
  unknownNames?: string[];
  redelivery?: Redelivery;
}

/** See lag.Redelivery in admin/lag. */
interface Redelivery {
  startedMs: number;
  running: boolean;
  failed?: boolean;
  records: number;
  failedAgain: number;
  left: number;
}

interface Channel extends Entry, Progress {
  /** Why the channel has failed. In other states, a warning. */
  reason?: string;
  createdMs: number;
  format: string;
  destination: string;
  keyTemplate?: string;
  schemaARN?: string;
  freshnessMs: number;
  deadLetterList: string;
  role: string;
}

interface Destination {
  DataFreshnessInSeconds: number;
  DeadLetterQueueS3Configuration: { BucketARN: string; ErrorOutputPrefix: string };
  StorageConfiguration?: { BucketARN: string; OutputKeyTemplate: string };
  S3TablesConfigurationList?: [{ Namespace: string; TableName: string }];
}

interface Output {
  ChannelDescription: {
    ChannelName: string;
    ChannelStatus: string;
    ChannelStatusReason?: string;
    ChannelCreationTimestamp: number;
    ServiceExecutionRoleARN: string;
    StreamConfigurationList: [
      { StreamARN: string; RecordConfiguration: { RecordFormatType: string; GSRSchemaARN?: string } },
    ];
    S3DestinationConfiguration?: Destination;
    S3TablesDestinationConfiguration?: Destination;
  };
  ShardstreamProgress: Progress;
}

const s3URL = (bucketARN: string, key: string) => `s3://${afterLast(":", bucketARN)}/${key}`;

async function describe(arn: string): Promise<Channel> {
  const headers = { "Shardstream-Progress": "true" };
  const output = await kinesis<Output>("DescribeChannel", { ChannelARN: arn }, { headers });
  const channel = output.ChannelDescription;
  const [source] = channel.StreamConfigurationList;
  const target = (channel.S3DestinationConfiguration ?? channel.S3TablesDestinationConfiguration)!;
  const { StorageConfiguration: objects, DeadLetterQueueS3Configuration: dead } = target;
  const table = target.S3TablesConfigurationList?.[0];
  return {
    ...output.ShardstreamProgress,
    arn,
    name: channel.ChannelName,
    status: channel.ChannelStatus,
    reason: channel.ChannelStatusReason,
    createdMs: channel.ChannelCreationTimestamp * 1000,
    stream: afterLast("/", source.StreamARN),
    format: source.RecordConfiguration.RecordFormatType,
    destination: objects ? s3URL(objects.BucketARN, "") : `table ${table!.Namespace}.${table!.TableName}`,
    keyTemplate: objects?.OutputKeyTemplate,
    schemaARN: source.RecordConfiguration.GSRSchemaARN,
    freshnessMs: target.DataFreshnessInSeconds * 1000,
    deadLetterList: s3URL(dead.BucketARN, dead.ErrorOutputPrefix),
    role: channel.ServiceExecutionRoleARN,
  };
}

const formatOldest = ({ lag }: Channel) => (lag.records ? formatDuration(lag.seconds * 1000) : "–");

/** Replaces the server's advice where that names a command for something that the channel's page offers. */
const adviceOnPage: Record<string, string> = {
  discarded: "fix the cause, and choose Redeliver before the records expire",
  dropped: "add the fields to the schema's file, and choose Update schema",
};

function problemOf({ status, reason, troubles }: Channel): Answer | undefined {
  if (status === "FAILED") return { headline: "This channel has failed", rest: reason ? `: ${reason}` : "." };
  return explainFirst(
    "This channel",
    troubles
      ?.filter((t) => t.reason !== "warning") // the page shows a warning separately
      .map((t) => ({ ...t, do: adviceOnPage[t.reason] ?? t.do })),
  );
}

const warningOf = ({ status, reason }: Channel) => (status === "FAILED" ? undefined : reason);

function summarize(channel: Channel): Answer {
  if (channel.status !== "ACTIVE")
    return { headline: `This channel is ${channel.status.toLowerCase()}.`, rest: "" };
  if (!channel.lag.records) return { headline: "No records are waiting.", rest: "" };
  return {
    headline: `${plural(channel.lag.records, "record")} to deliver`,
    rest: `. The oldest has waited ${formatOldest(channel)}, and up to ${formatDuration(channel.freshnessMs)} is normal.`,
  };
}

const deleteChannel = ({ name, arn, lag }: Channel): Form => ({
  title: `Delete channel ${name}`,
  submit: "Delete",
  explanation: "The stream and the destination keep their data.",
  destructive: true,
  fields: { name: { label: "Type the channel's name" } },
  confirmed: (values) => values.name === name,
  warning: () => (lag.records ? `It has not delivered ${plural(lag.records, "record")} yet.` : undefined),
  call: () => ({ operation: "DeleteChannel", input: { ChannelARN: arn } }),
  terraform: () => ({ note: "If Terraform manages this channel, remove it there instead." }),
});

const redeliver = ({ name, arn, deadLetters }: Channel): Form => ({
  title: `Redeliver the dead letters of ${name}`,
  submit: "Redeliver",
  explanation: `The channel reads ${plural(deadLetters, "record")} from the stream again, and delivers each once. Fix the cause first.`,
  fields: {},
  call: () => ({
    operation: "UpdateChannel",
    input: { ChannelARN: arn },
    headers: { "Shardstream-Redeliver": "true" },
    command: shardstreamCommand("channel redeliver", [name]),
  }),
  terraform: () => ({ note: "Terraform's AWS provider can't redeliver dead letters." }),
});

function describeRedelivery({ running, failed, records, failedAgain, left }: Redelivery) {
  const rest = running ? "waiting" : failed ? "left after an error" : "expired or not found";
  return `${formatCount(records)} delivered, ${formatCount(failedAgain)} failed again, ${formatCount(left)} ${rest}`;
}

const schemaMarker = ":schema/";
const schemaName = (arn: string) => arn.slice(arn.indexOf(schemaMarker) + schemaMarker.length);

const updateSchema = ({ name, arn }: Channel, schemaARN: string): Form => ({
  title: `Update the schema of ${name}`,
  submit: "Update",
  explanation:
    "The table keeps its rows. The new schema may add optional fields, make required fields optional, and widen an int to a long.",
  fields: {
    schema: {
      label: "Schema",
      initial: schemaName(schemaARN),
      pattern: "[!-.0-~]+/[!-.0-~]+",
      hint: "REGISTRY/NAME, for the file REGISTRY/NAME.json in the gateway's --schemas directory.",
    },
  },
  call: ({ schema }) => ({
    operation: "UpdateChannel",
    input: { ChannelARN: arn },
    headers: { "Shardstream-Schema": schemaARN.split(schemaMarker)[0] + schemaMarker + schema },
    command: shardstreamCommand("channel update", [name], { schema }),
  }),
  terraform: () => ({ note: "Terraform's AWS provider can't change a channel's schema." }),
  receipt: (output) => `The channel uses version ${output.ShardstreamSchemaVersion} of its schema.`,
});

function Schema({ channel, arn }: { channel: Channel; arn: string }) {
  const { unknownFields, unknownMs, unknownNames } = channel;
  return (
    <Card title="Schema">
      <dl class="facts breakable">
        <Fact label="Name">
          <code>{schemaName(arn)}</code>, version {channel.schemaVersion ?? 1}
        </Fact>
        <Event label="Last dropped value" atMs={unknownMs} />
        {unknownNames && (
          <Fact label="Unknown fields">
            <code>{unknownNames.join(", ")}</code>
          </Fact>
        )}
      </dl>
      {!!unknownFields && (
        <p class="muted">
          The channel drops the fields that its schema lacks. To keep a field, add it to the schema's file,
          and update the schema.
        </p>
      )}
    </Card>
  );
}

function Event({ label, atMs, text }: { label: string; atMs?: number; text?: string }) {
  return (
    <Fact label={label}>
      {atMs ? formatDateTime(atMs) : "–"}
      <div class="mono">{text}</div>
    </Fact>
  );
}

function Page({ details: channel }: { details: Channel }) {
  const { name, deadLetters, expired, schemaARN, unknownFields, redelivery } = channel;
  const problem = problemOf(channel);
  return (
    <>
      <PageHeader title={name}>
        {schemaARN && <FormButton text="Update schema" form={updateSchema(channel, schemaARN)} />}
        <FormButton
          text="Delete"
          form={deleteChannel(channel)}
          onDone={() => location.assign("#/channels")}
        />
      </PageHeader>
      <Lead {...(problem ?? summarize(channel))} tone={problem && "bad"} />
      {warningOf(channel) && (
        <Notice tone="warn" title="Warning">
          {channel.reason} Then run{" "}
          <code>{forThisCluster(`shardstream channel update ${name} --clear-warning`)}</code>.
        </Notice>
      )}
      <div class="stats">
        <Stat
          label="Delivered"
          value={formatCount(channel.records)}
          hint={`${formatBytes(channel.bytesOut)} written`}
        />
        <Stat label="Dead letters" value={formatCount(deadLetters)} tone={deadLetters ? "bad" : undefined} />
        {expired > 0 && (
          <Stat label="Lost" value={formatCount(expired)} hint="expired before delivery" tone="bad" />
        )}
        {!!unknownFields && (
          <Stat
            label="Dropped values"
            value={formatCount(unknownFields)}
            hint="of fields that the schema lacked"
          />
        )}
        <Stat label="Waiting" value={formatCount(channel.lag.records)} />
        <Stat label="Oldest" value={formatOldest(channel)} hint="of the waiting records" />
      </div>
      <OldestRecords stream={channel.stream} shards={channel.shards} />
      <LagChart
        key={channel.arn}
        lag={channel.lag}
        troubles={channel.troubles}
        expiresInSeconds={channel.expiresInSeconds}
        normalSeconds={channel.freshnessMs / 1000}
      />
      <div class="columns">
        <Card title="Delivery">
          <dl class="facts breakable">
            <Fact label="State">
              <Status of={channel} />
            </Fact>
            <Fact label="Stream">
              <StreamLink of={channel} />, as {channel.format}
            </Fact>
            <Fact label="Destination">
              <code>{channel.destination}</code>
            </Fact>
            <Fact label="Freshness">{formatDuration(channel.freshnessMs)}</Fact>
            <Event label="Last delivery" atMs={channel.deliveredMs} text={channel.lastObject} />
            <Event label="Last error" atMs={channel.errorMs} text={channel.error} />
            <Fact label="Created">
              <time>{formatDateTime(channel.createdMs)}</time>
            </Fact>
            {channel.keyTemplate && (
              <Fact label="Keys">
                <code>{channel.keyTemplate}</code>
              </Fact>
            )}
            <Fact label="Role">
              <code>{channel.role}</code>
            </Fact>
            <Fact label="ARN">
              <code>{channel.arn}</code>
            </Fact>
          </dl>
        </Card>
        <Card
          title="Dead letters"
          actions={
            deadLetters > 0 &&
            !redelivery?.running && <FormButton small text="Redeliver" form={redeliver(channel)} />
          }
        >
          <dl class="facts breakable">
            <Event label="Last reason" atMs={channel.deadLetterMs} text={channel.deadLetterReason} />
            {redelivery && (
              <Event
                label="Last redelivery"
                atMs={redelivery.startedMs}
                text={describeRedelivery(redelivery)}
              />
            )}
            <Fact label="Listed in">
              <code>{channel.deadLetterList}</code>
            </Fact>
          </dl>
          <p class="muted">
            The list has the shard, the sequence number and the reason of each record. Only the stream has the
            record's data, until it expires.
          </p>
        </Card>
        {schemaARN && <Schema channel={channel} arn={schemaARN} />}
      </div>
    </>
  );
}

const channels: Kind<Channel> = {
  name: "Channel",
  describe,
  figures: {
    Delivered: (channel) => formatCount(channel.records),
    "Dead letters": (channel) => formatCount(channel.deadLetters),
    Waiting: (channel) => formatCount(channel.lag.records),
    Oldest: formatOldest,
  },
  problem(channel) {
    const warning = warningOf(channel);
    return problemOf(channel) ?? (warning ? { headline: "Warning", rest: `: ${warning}` } : undefined);
  },
  Page,
  empty: (
    <>
      <p>A channel delivers each record of a stream once, to S3 or to an Iceberg table.</p>
      <Code label="Deliver the stream clicks to the bucket lake">
        {`shardstream channel create raw clicks --bucket lake --create-stream \\\n  --endpoint ${location.origin}`}
      </Code>
    </>
  ),
};

export const ChannelsPage = () => <Directory kind={channels} />;
