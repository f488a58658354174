import { useSession } from "../access/session";
import { capitalize, formatBytes, formatNumber, plural } from "../lib/format";
import type { Poll } from "../lib/hooks";
import { useIsMirror } from "../mirrors/model";
import { useSize } from "../streams/sizes";
import { sizeLimitOf, StateBadge, useSummary } from "../streams/summary";
import { printable } from "../tail/render";
import { Badge, Card, Code, Loaded, Notice, type Parent, Stat, Table } from "../ui";
import { DeadLettersButton } from "./DeadLetters";
import { UndeleteNotice } from "./Deletion";
import { FormButton } from "./FormDialog";
import * as forms from "./forms";
import {
  inTransition,
  loadChannels,
  loadConsumers,
  loadPolicy,
  loadQueue,
  loadQueues,
  loadStream,
  loadTags,
  useSetting,
} from "./load";
import type { Reader, Stream, Tags } from "./model";
import { PolicyWarnings, usePolicyWarnings } from "./PolicyWarnings";

export function Settings({ stream }: { stream: string }) {
  const warnings = usePolicyWarnings();
  // The warnings come first and stand alone, because such a policy may deny the calls of all cards.
  return (
    <>
      <PolicyWarnings poll={warnings} stream={stream} />
      <Cards name={stream} />
    </>
  );
}

function Cards({ name }: { name: string }) {
  const summary = useSetting(name, () => loadStream(name), inTransition);
  const tags = useSetting(name, () => loadTags(name));
  return (
    <Loaded poll={summary}>
      {(loaded) => {
        const stream = { ...loaded, tags: tags.data };
        return (
          <div class="stack manage-settings">
            <Overview stream={stream} />
            <div class="columns">
              <div class="stack">
                <CapacityCard stream={stream} />
                <EncryptionCard stream={stream} />
                <CompressionCard stream={stream} />
                <PolicyCard stream={stream} />
              </div>
              <div class="stack">
                <TagsCard stream={stream} poll={tags} />
                <ConsumersCard stream={stream} />
                <QueuesCard stream={stream} />
                <DeleteCard stream={stream} />
              </div>
            </div>
          </div>
        );
      }}
    </Loaded>
  );
}

function Overview({ stream }: { stream: Stream }) {
  const summary = useSummary();
  const limit = sizeLimitOf(summary);
  const hours = plural(stream.retentionHours, "hour");
  return (
    <p class="lead">
      This stream has {plural(stream.shards, "open shard")} and keeps records for{" "}
      {limit ? `up to ${hours}, within a size limit of ${formatBytes(limit)}` : hours}.{" "}
      {summary?.state ? <StateBadge state={summary.state} /> : <Status of={stream} />}
    </p>
  );
}

function Status({ of }: { of: { status: string } }) {
  return <Badge tone={inTransition(of) ? "info" : "good"}>{capitalize(of.status.toLowerCase())}</Badge>;
}

function Setting({ label, value, children }: Parent & { label: string; value: string }) {
  return (
    <div class="manage-setting">
      <Stat label={label} value={value} />
      {children}
    </div>
  );
}

const formatRecordSize = (kiB = 1024) => (kiB % 1024 ? `${formatNumber(kiB)} KiB` : formatBytes(kiB * 1024));

function CapacityCard({ stream }: { stream: Stream }) {
  const isMirror = useIsMirror();
  const summary = useSummary();
  const change = (form: forms.Form) => !isMirror && <FormButton small text="Change" form={form} />;
  return (
    <Card title="Capacity">
      {isMirror && (
        <p class="muted">
          A mirror follows its source, except for its size limit. You can change these settings after its
          promotion.
        </p>
      )}
      <Setting label="Retention" value={plural(stream.retentionHours, "hour")}>
        {!isMirror && (
          <FormButton small text="Change" form={forms.changeRetention(stream, summary?.protected)}>
            <ProtectionNotice stream={stream} />
          </FormButton>
        )}
      </Setting>
      {summary && (
        <Setting
          label="Size limit"
          value={
            summary.maxBytes
              ? formatBytes(summary.maxBytes) + (summary.maxBytesWaits ? " after the promotion" : "")
              : "None"
          }
        >
          <FormButton small text="Change" form={forms.changeSizeLimit(summary)}>
            <ProtectionNotice stream={stream} />
          </FormButton>
        </Setting>
      )}
      <Setting label="Mode" value={forms.modes[stream.mode]}>
        {change(forms.changeMode(stream))}
      </Setting>
      <Setting label="Open shards" value={formatNumber(stream.shards)}>
        {stream.mode === "PROVISIONED" || isMirror ? (
          change(forms.changeShardCount(stream))
        ) : (
          <small class="muted">Automatic in on-demand mode</small>
        )}
      </Setting>
      <Setting label="Largest record" value={formatRecordSize(stream.maxRecordKiB)}>
        {change(forms.changeRecordSize(stream))}
      </Setting>
      <code class="muted breakable">{stream.arn}</code>
    </Card>
  );
}

function EncryptionCard({ stream }: { stream: Stream }) {
  const { encryptionKey } = stream;
  const actions = (
    <>
      <FormButton small form={forms.startEncryption(stream)} />
      {encryptionKey && <FormButton small text="Stop" form={forms.stopEncryption(stream)} />}
    </>
  );
  return (
    <Card title="Encryption" actions={actions}>
      {encryptionKey ? (
        <p>
          Gateways encrypt new records with the key <code class="breakable">{encryptionKey}</code>.
        </p>
      ) : (
        <p class="muted">Off. Brokers store new records unencrypted.</p>
      )}
    </Card>
  );
}

function sizeOnDisks(ratio: number) {
  if (ratio > 1) return `${ratio} times smaller`;
  if (ratio > 0.9) return "their original size";
  return `${(1 / ratio).toFixed(1)} times larger, with their headers`;
}

function CompressionCard({ stream }: { stream: Stream }) {
  const { unrestricted } = useSession();
  const summary = useSummary();
  const ratio = useSize(stream.name)?.compressionRatio;
  if (!summary) return null;
  const { compression, compressionInUse } = summary;
  const warning = stream.encryptionKey && (
    <Notice tone="warn">With compression, stored sizes leak information about the encrypted records.</Notice>
  );
  const actions = unrestricted && (
    <FormButton small text="Change" form={forms.setCompression(stream, compression)}>
      {warning}
    </FormButton>
  );
  return (
    <Card title="Compression" actions={actions}>
      <p>
        {capitalize(compressionInUse)}
        {compression === "default" && ", by default"}.{" "}
        {ratio && `The records on the disks are about ${sizeOnDisks(ratio)}.`}
      </p>
      {compressionInUse !== "off" && warning}
    </Card>
  );
}

function PolicyCard({ stream }: { stream: Stream }) {
  const { accessKey } = useSession();
  const poll = useSetting(stream.arn, () => loadPolicy(stream.arn));
  const actions = poll.data !== undefined && (
    <>
      <FormButton small form={forms.setPolicy(stream, poll.data)} />
      {poll.data && <FormButton small text="Remove" form={forms.removePolicy(stream)} />}
    </>
  );
  return (
    <Card title="Resource policy" actions={actions}>
      <Loaded poll={poll}>
        {(policy) =>
          policy ? (
            <>
              {!accessKey && <Notice tone="warn">This policy has no effect without --auth sigv4.</Notice>}
              <Code label="JSON">{printable(policy.replaceAll("\r\n", "\n"))}</Code>
            </>
          ) : (
            <p class="muted">No policy. A policy allows or denies users access to this stream.</p>
          )
        }
      </Loaded>
    </Card>
  );
}

function TagsCard({ stream, poll }: { stream: Stream; poll: Poll<Tags> }) {
  const actions = (key: string) => (
    <div class="actions">
      <FormButton small text="Change" form={forms.setTag(stream, key)} />
      <FormButton small text="Remove" form={forms.removeTag(stream, key)} />
    </div>
  );
  return (
    <Card title="Tags" actions={<FormButton small form={forms.setTag(stream)} />}>
      <Loaded poll={poll}>
        {(tags) => (
          <Table
            label="Tags"
            rows={Object.keys(tags)}
            rowKey={(key) => key}
            pageSize={10}
            empty="No tags. A tag can name the stream's owner or purpose."
            columns={[
              { title: "Key", cell: (key) => <span class="breakable">{key}</span> },
              { title: "Value", cell: (key) => <span class="breakable">{tags[key]}</span> },
              { title: "Actions", numeric: true, cell: actions },
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}

const anyInTransition = (readers: Reader[]) => readers.some(inTransition);

const pageHref = (page: string, { name }: Reader) => `#/${page}/${encodeURIComponent(name)}`;

function ReaderName({ reader, href }: { reader: Reader; href?: string }) {
  return (
    <div class="breakable">
      {href ? <a href={href}>{reader.name}</a> : reader.name} <Status of={reader} />
    </div>
  );
}

function ConsumersCard({ stream }: { stream: Stream }) {
  const poll = useSetting(stream.arn, () => loadConsumers(stream.arn), anyInTransition);
  const actions = (consumer: Reader) => (
    <FormButton small text="Deregister" form={forms.deregisterConsumer(consumer)} />
  );
  return (
    <Card title="Fan-out consumers" actions={<FormButton small form={forms.registerConsumer(stream)} />}>
      <Loaded poll={poll}>
        {(consumers) => (
          <Table
            label="Fan-out consumers"
            rows={consumers}
            rowKey={({ arn }) => arn}
            pageSize={10}
            empty="No fan-out consumers. Register a consumer to give an application its own read limit."
            columns={[
              { title: "Consumer", cell: (consumer) => <ReaderName reader={consumer} /> },
              { title: "Actions", numeric: true, cell: actions },
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}

function QueuesCard({ stream }: { stream: Stream }) {
  const poll = useSetting(stream.arn, () => loadQueues(stream.arn), anyInTransition);
  return (
    <Card title="Queues" actions={<FormButton small form={forms.createQueue(stream)} />}>
      <Loaded poll={poll}>
        {(queues) => (
          <Table
            label="Queues"
            rows={queues}
            rowKey={({ arn }) => arn}
            pageSize={5}
            empty="No queues. A queue shares the records of an on-demand stream among any number of workers."
            columns={[
              {
                title: "Queue",
                cell: (queue) =>
                  queue.status === "DELETING" ? <ReaderName reader={queue} /> : <QueueRow queue={queue} />,
              },
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}

function QueueRow({ queue }: { queue: Reader }) {
  const { data: details, error } = useSetting(queue.arn, () => loadQueue(queue.arn));
  return (
    <div class="row spread">
      <div class="breakable">
        <ReaderName reader={queue} href={pageHref("queues", queue)} />
        {details && (
          <small class="muted">
            Visibility timeout: {details.visibilitySeconds} s. Maximum deliveries:{" "}
            {details.maxReceives ?? "no limit"}.
          </small>
        )}
        {error && <p class="tone-bad">{error.message}</p>}
      </div>
      <div class="row">
        <DeadLettersButton queue={queue} count={details?.deadLetters} />
        {details && <FormButton small text="Change" form={forms.changeQueue(queue, details)} />}
        <FormButton small text="Delete" form={forms.deleteQueue(queue)} />
      </div>
    </div>
  );
}

function useProtection() {
  const { unrestricted, accessKey } = useSession();
  const isProtected = useSummary()?.protected;
  return { isProtected, mayChange: unrestricted && !(isProtected && accessKey) }; // no key removes a protection
}

function ProtectionNotice({ stream }: { stream: Stream }) {
  const { isProtected, mayChange } = useProtection();
  if (!isProtected) return null;
  return (
    <Notice>
      <div class="row spread">
        This stream is protected. {!mayChange && "Only an operator can remove the protection."}
        {mayChange && <FormButton small form={forms.setProtection(stream, false)} />}
      </div>
    </Notice>
  );
}

function DeleteCard({ stream }: { stream: Stream }) {
  const { accessKey } = useSession();
  const { isProtected, mayChange } = useProtection();
  const actions = (
    <>
      {mayChange && isProtected !== undefined && (
        <FormButton key={String(isProtected)} small form={forms.setProtection(stream, !isProtected)}>
          {accessKey && (
            <Notice tone="warn">No access key can remove the protection. Only an operator can.</Notice>
          )}
        </FormButton>
      )}
      {!isProtected && (
        <FormButton
          small
          text="Delete"
          form={forms.deleteStream(stream)}
          onDone={() => location.assign("#/")}
        >
          <UndeleteNotice />
          <Blockers stream={stream} />
        </FormButton>
      )}
    </>
  );
  return (
    <Card title="Deletion" actions={actions}>
      {isProtected ? (
        <p>
          <Badge tone="good">Protected</Badge> Nobody can delete this stream until{" "}
          {mayChange ? "you remove" : "an operator removes"} the protection.
        </p>
      ) : (
        <p class="muted">Only an operator can undelete a stream, and only if the cluster keeps it.</p>
      )}
    </Card>
  );
}

/** Links to the channels and queues that prevent a stream's deletion, as far as the key may list them. */
function Blockers({ stream }: { stream: Stream }) {
  const channels = useSetting(stream.arn, () => loadChannels(stream.arn), anyInTransition).data ?? [];
  const queues = useSetting(stream.arn, () => loadQueues(stream.arn), anyInTransition).data ?? [];
  if (channels.length + queues.length === 0) return null;
  const links = (kind: string, page: string, readers: Reader[]) =>
    readers.map((reader) => (
      <div key={reader.arn} class="breakable">
        {kind} <a href={pageHref(page, reader)}>{reader.name}</a>
      </div>
    ));
  return (
    <Notice tone="warn" title="Delete the stream's channels and queues first">
      {links("Channel", "channels", channels)}
      {links("Queue", "queues", queues)}
    </Notice>
  );
}
