import type { ComponentChildren } from "preact";
import { ApiError } from "../lib/api";
import { formatDuration, formatTime } from "../lib/format";
import type { Poll } from "../lib/hooks";
import type { Parent, Tone } from "./basics";

export function Notice({ tone = "info", title, children }: Parent & { tone?: Tone; title?: string }) {
  return (
    <div class={`notice tone-${tone}`} role={tone === "bad" ? "alert" : undefined}>
      {title && <strong>{title}</strong>}
      <div>{children}</div>
    </div>
  );
}

export function ErrorNotice({ error }: { error?: Error }) {
  if (!error) return null;
  const code = error instanceof ApiError ? error.code : undefined;
  return (
    <Notice tone="bad" title={code === "AccessDeniedException" ? "Your access key lacks this right" : code}>
      {error.message}
    </Notice>
  );
}

export function Empty({ title, children }: Parent & { title: string }) {
  return (
    <div class="empty">
      <h2>{title}</h2>
      {children}
    </div>
  );
}

/** Shows the loading, denied, failed and stale states of a poll around its data. */
export function Loaded<T>({ poll, children }: { poll: Poll<T>; children: (data: T) => ComponentChildren }) {
  if (poll.data === undefined) {
    return poll.error ? (
      <ErrorNotice error={poll.error} />
    ) : (
      <p class="empty" role="status">
        Loading…
      </p>
    );
  }
  return (
    <>
      {poll.error && (
        <Notice tone="warn" title={`This view is from ${formatTime(poll.atMs!)}`}>
          {poll.error.message}
        </Notice>
      )}
      {children(poll.data)}
    </>
  );
}

/** Shows the age of a measurement, unless it is nearly live. */
export function Age({ ms = 0 }: { ms?: number }) {
  return ms < 4000 ? null : <small class="muted">Measured {formatDuration(ms)} ago</small>;
}
