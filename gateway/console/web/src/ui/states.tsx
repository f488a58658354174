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

const deniedTitle = "Your access key lacks this permission";

export function ErrorNotice({ error }: { error?: Error }) {
  if (!error) return null;
  if (error instanceof ApiError && error.mayHaveApplied) {
    return (
      <div role="alert">
        <Notice tone="warn" title="The change may have been applied">
          {error.message} Check the result before you try again.
        </Notice>
      </div>
    );
  }
  const code = error instanceof ApiError ? error.code : undefined;
  return (
    <Notice tone="bad" title={code === "AccessDeniedException" ? deniedTitle : code}>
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

const failureTitles: Record<string, string> = {
  AccessDeniedException: deniedTitle,
  ResourceNotFoundException: "Not found",
};

/** Replaces a view that has no data. */
function Failure({ error }: { error: Error }) {
  const title = error instanceof ApiError && failureTitles[error.code];
  return (
    <div role="alert">
      <Empty title={title || "This view cannot load"}>
        <p>{error.message}</p>
        {title ? <a href="#/">Show all streams</a> : <p>The page keeps trying.</p>}
      </Empty>
    </div>
  );
}

/** Shows the loading, denied, failed and stale states of a poll around its data. */
export function Loaded<T>({ poll, children }: { poll: Poll<T>; children: (data: T) => ComponentChildren }) {
  if (poll.data === undefined) {
    return poll.error ? (
      <Failure error={poll.error} />
    ) : (
      <p class="empty" role="status">
        Loading…
      </p>
    );
  }
  return (
    <>
      {poll.error && (
        <div class="stale">
          <Notice tone="warn" title={`This view is from ${formatTime(poll.atMs!)}`}>
            {poll.error.message} The page keeps trying.
          </Notice>
        </div>
      )}
      {children(poll.data)}
    </>
  );
}

/** Shows the age of a measurement, unless it is nearly live. */
export function Age({ ms = 0 }: { ms?: number }) {
  return ms < 4000 ? null : <small class="muted">Measured {formatDuration(ms)} ago</small>;
}
