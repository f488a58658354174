import { formatPercent } from "../lib/format";
import { heatTone } from "../streams/heat";
import { Badge } from "../ui";
import { contains, positionIn, shareOf, type Range } from "./ranges";

/** A current or future shard. The share of its write limit is missing if the load is unknown. */
export interface Part extends Range {
  name: string;
  share?: number;
}

/** Shows the same hash keys before and after a reshard. */
export function Preview({ before, after, hash }: { before: Part[]; after: Part[]; hash?: bigint }) {
  const whole = { start: before[0].start, end: before.at(-1)!.end };
  const hasKey = (range: Range) => hash !== undefined && contains(range, hash);
  return (
    <>
      <div class="map-preview">
        <Strip parts={before} whole={whole} prefix="Now: " />
        <Strip parts={after} whole={whole} />
        {hasKey(whole) && <i style={{ left: `${positionIn(whole, hash!) * 100}%` }} />}
      </div>
      <div class="map-parts">
        {after.map((part) => (
          <div role="group" aria-label={part.name}>
            <div class="row">
              <strong>{part.name}</strong>
              {hasKey(part) && <Badge tone="info">▲ Your key lands here</Badge>}
            </div>
            <p>
              {part.share === undefined
                ? "Unknown load"
                : `About ${formatPercent(part.share)} of the write limit`}
            </p>
            <p class="muted">{formatPercent(shareOf(part))} of the hash space:</p>
            <code class="muted">
              {String(part.start)} –<br />
              {String(part.end)}
            </code>
          </div>
        ))}
      </div>
    </>
  );
}

function Strip({ parts, whole, prefix }: { parts: Part[]; whole: Range; prefix?: string }) {
  return (
    <div>
      {parts.map((part) => (
        <span class={`tone-${heatTone(part.share ?? 0)}`} style={{ width: `${shareOf(part, whole) * 100}%` }}>
          {prefix}
          {part.name}
          {part.share !== undefined && ` · ${formatPercent(part.share)}`}
        </span>
      ))}
    </div>
  );
}
