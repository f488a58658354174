import { useState } from "preact/hooks";
import { useCluster } from "../cluster/HealthBadge";
import { shortenShardIds, type Finding } from "../cluster/model";
import {
  blocksProgress,
  consumerHref,
  formatOldest,
  kindNames,
  titleOf,
  type Consumer,
  type ConsumerListing,
} from "../consumers/model";
import { useSession } from "../access/session";
import { capitalize } from "../lib/format";
import type { Poll } from "../lib/hooks";
import { streamHref } from "../lib/router";
import type { Mirror } from "../mirrors/model";
import { Badge, Button, Card } from "../ui";

interface Problem {
  kind: string;
  text: string;
  href: string;
  urgent?: boolean;
}

/** An application reports no failures, so only its lag shows that it is stuck. */
const longLagSeconds = 15 * 60;
const shownAtFirst = 6;

const isUrgent = (reason: string) => (blocksProgress(reason) && reason !== "stopped") || reason === "expired";

function ofTroubles(
  kind: string,
  subject: string,
  href: string,
  troubles: Consumer["troubles"] = [],
): Problem[] {
  return troubles
    .filter(({ reason }) => reason !== "filters-all") // a filter may be meant to match rarely
    .map(({ reason, what }) => ({ kind, href, text: `${subject} ${what}`, urgent: isUrgent(reason) }));
}

function ofConsumer(c: Consumer): Problem[] {
  const kind = c.kind === "mapping" || c.kind === "queue" ? kindNames[c.kind] : "Consumer";
  const subject = `${titleOf(c)} of stream ${c.stream}`;
  const href = consumerHref(c, false);
  const reported = ofTroubles(kind, subject, href, c.troubles);
  if (reported.length > 0 || c.standby) return reported;
  const problem = (what: string) => [{ kind, href, text: `${subject} ${what}` }];
  if (!c.lag) return kind === "Consumer" ? [] : problem("can't be measured"); // a new application has no position yet
  return c.lag.seconds > longLagSeconds ? problem(`is ${formatOldest(c.lag)} behind`) : [];
}

function ofMirror({ stream, problem, troubles }: Mirror): Problem[] {
  const unknown = [{ reason: "unknown", what: "can't be measured", do: "" }];
  return ofTroubles("Mirror", stream, streamHref(stream), troubles ?? (problem ? unknown : []));
}

/** The list of consumers has only those problems of a channel that need no measurement. Findings have all. */
function ofFinding({ severity, what, consumer, lowDisk, topic }: Finding): Problem[] {
  if (consumer?.kind === "channel") {
    const href = `#/channels/${consumer.name ?? ""}`;
    return [
      { kind: "Channel", text: what.replace(/^channel /, ""), href, urgent: isUrgent(consumer.reason) },
    ];
  }
  if (severity === "note" && !lowDisk && !topic) return [];
  const text = capitalize(shortenShardIds(what));
  const kind = lowDisk ? "Disk" : capitalize(topic ?? "cluster");
  return [{ kind, text, href: "#/cluster", urgent: severity === "critical" }];
}

/** Lists what needs attention, the urgent problems first. It shows nothing while all is well. */
export function Problems({ listing, mirrors }: { listing: Poll<ConsumerListing>; mirrors: Mirror[] }) {
  const findings = useCluster(5000, useSession().unrestricted).data?.findings;
  const [showsAll, setShowsAll] = useState(false);
  const { consumers = [], channels = [], problem } = listing.data ?? {};
  const problems = [
    ...(findings?.flatMap(ofFinding) ??
      channels.flatMap(({ name, stream, arn, troubles }) =>
        ofTroubles(
          "Channel",
          `${name} of stream ${stream}`,
          `#/channels/${name}?${new URLSearchParams({ arn })}`,
          troubles,
        ),
      )),
    ...consumers.flatMap(ofConsumer),
    ...mirrors.flatMap(ofMirror),
  ].sort((a, b) => Number(!a.urgent) - Number(!b.urgent));
  if (listing.error || problem)
    problems.push({ kind: "Unknown", text: "Some consumers can't be measured", href: "#/consumers" });
  if (problems.length === 0) return null;
  const shown = showsAll ? problems : problems.slice(0, shownAtFirst);
  const more = shown.length < problems.length && (
    <Button small onClick={() => setShowsAll(true)}>
      Show all {problems.length}
    </Button>
  );
  return (
    <Card title="Needs attention" actions={more}>
      <ul class="findings">
        {shown.map(({ kind, text, href, urgent }) => (
          <li>
            <Badge tone={urgent ? "bad" : "warn"}>{kind}</Badge>
            <a href={href}>{text}</a>
          </li>
        ))}
      </ul>
    </Card>
  );
}
