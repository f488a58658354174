import { useState } from "preact/hooks";
import { useCluster } from "../cluster/HealthBadge";
import { shortenShardIds, type Finding } from "../cluster/model";
import { consumerHref, kindName, titleOf, type Consumer, type ConsumerListing } from "../consumers/model";
import type { Trouble } from "../consumers/troubles";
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

const shownAtFirst = 6;

function ofTroubles(kind: string, subject: string, href: string, troubles: Trouble[] = []): Problem[] {
  return troubles
    .filter((t) => t.attention)
    .map(({ level, what }) => ({ kind, href, text: `${subject} ${what}`, urgent: level === "error" }));
}

const ofConsumer = (c: Consumer) =>
  ofTroubles(kindName(c.kind), `${titleOf(c)} of stream ${c.stream}`, consumerHref(c, false), c.troubles);

const ofMirror = ({ stream, troubles }: Mirror) => ofTroubles("Mirror", stream, streamHref(stream), troubles);

/** Omits the findings about consumers, because all access keys get those from the list of consumers. */
function ofFinding({ severity, what, consumer, attention }: Finding): Problem[] {
  if (consumer || !attention) return [];
  const text = capitalize(shortenShardIds(what));
  return [{ kind: capitalize(attention), text, href: "#/cluster", urgent: severity === "critical" }];
}

interface Props {
  listing: Poll<ConsumerListing>;
  mirrors: Mirror[];
  pauseMs: number;
}

/** Lists what needs attention, the urgent problems first. It shows nothing while all is well. */
export function Problems({ listing, mirrors, pauseMs }: Props) {
  const findings = useCluster(pauseMs, useSession().unrestricted).data?.findings;
  const [showsAll, setShowsAll] = useState(false);
  const { consumers = [], unmeasured } = listing.data ?? {};
  const problems = [
    ...(findings?.flatMap(ofFinding) ?? []),
    ...consumers.flatMap(ofConsumer),
    ...mirrors.flatMap(ofMirror),
  ].sort((a, b) => Number(!a.urgent) - Number(!b.urgent));
  if (listing.error || unmeasured)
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
