import { formatByteRate, formatPercent, formatWindow, plural } from "../lib/format";
import { heatTone } from "../streams/heat";
import { Notice } from "../ui";
import type { LoadOf, Shard } from "./data";
import { shareOf } from "./ranges";

interface Props {
  ranked: Shard[];
  loadOf: LoadOf;
  /** The time that the loads cover. */
  windowMs?: number;
}

/** States which shard is hot, and which shards are offline. */
export function Verdict(props: Props) {
  const offline = props.ranked.filter((shard) => shard.offline);
  return (
    <>
      <p class="lead">
        <LoadSentence {...props} />
      </p>
      {offline.length > 0 && (
        <Notice
          tone="bad"
          title={
            offline.length === 1
              ? `Shard ${offline[0].number} is offline`
              : `${plural(offline.length, "shard")} are offline`
          }
        >
          A shard without a leader refuses puts and reads. <a href="#/cluster">See the cluster's findings.</a>
        </Notice>
      )}
    </>
  );
}

function LoadSentence({ ranked, loadOf, windowMs = 1000 }: Props) {
  const loads = ranked.map(loadOf);
  const measuring = loads.filter((load) => load.measuring).length;
  const unknown = loads.filter((load) => !load.known).length - measuring;
  const caveat =
    (measuring > 0 ? `Measuring the load of ${plural(measuring, "new shard")}… ` : "") +
    (unknown > 0 ? `The load of ${plural(unknown, "shard")} is unknown.` : "");
  const [top] = loads;
  if (top.share === 0 && top.throttled === 0)
    return (
      <>
        {caveat ||
          `No records have arrived ${formatWindow(windowMs)}. The stream has ${plural(ranked.length, "open shard")}.`}
      </>
    );

  const written = loads.reduce((sum, load) => sum + load.writeBytes, 0);
  const hot = loads.filter((load) => heatTone(load.share, load.throttled) !== "info").length;
  const { number } = ranked[0];
  return (
    <>
      {hot > 0 ? (
        <>
          <strong class={`tone-${heatTone(top.share, top.throttled)}`}>Shard {number} is hot</strong>,{" "}
        </>
      ) : (
        <>
          <strong>Shard {number} is the busiest</strong>,{" "}
        </>
      )}
      at {formatPercent(top.share)} of its write limit {formatWindow(top.youngMs ?? windowMs)}.{" "}
      {top.throttled > 0 && `It throttles ${plural(top.throttled, "record")} per second. `}
      <span class="muted">
        {ranked.length > 1 &&
          written > 0 &&
          `It takes ${formatPercent(top.writeBytes / written)} of the stream's ${formatByteRate(written)} with ${formatPercent(shareOf(ranked[0]))} of the hash space. `}
        {hot > 1 && `In total, ${plural(hot, "shard")} are hot. `}
        {caveat}
      </span>
    </>
  );
}
