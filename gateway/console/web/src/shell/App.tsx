import { useEffect } from "preact/hooks";
import { SignedInUser } from "../access/Access";
import { useSession } from "../access/session";
import { HealthBadge } from "../cluster/HealthBadge";
import { WithFaults } from "../faults/FaultBanner";
import { formatBytes, plural } from "../lib/format";
import { usePoll } from "../lib/hooks";
import { firstTab, streamHref, useRoute } from "../lib/router";
import { FormButton } from "../manage/FormDialog";
import { putRecord } from "../manage/forms";
import { MirrorCard } from "../mirrors/Mirror";
import { IsMirror, useMirrors } from "../mirrors/model";
import { layout } from "../records/view";
import { pages, streamTabs } from "../routes";
import { describeReach, useSize } from "../streams/sizes";
import { RefusalNotice, SummaryContext, type StreamSummary } from "../streams/summary";
import { Empty, PageHeader } from "../ui";
import { ThemeSwitch } from "./ThemeSwitch";
import "./shell.css";

const { timeZone } = Intl.DateTimeFormat().resolvedOptions();

export function App() {
  const [section, name = "", tab] = useRoute().path;
  const stream = section === "streams" && /^[\w.-]+$/.test(name) ? name : undefined;
  const page = pages.find(({ path }) => path === (section === "streams" ? "" : section));
  const { clusterId } = useSession();
  const View = page?.view ?? NotFound;
  useEffect(() => {
    document.title = `${stream ?? page?.title ?? "Not found"} · ${location.host} · Shardstream`;
  }, [stream, page]);
  return (
    <>
      <header class="topbar">
        <a class="brand" href="#/">
          <img src="icon.svg" alt="" width={24} height={24} />
          Shardstream
        </a>
        <nav aria-label="Main">
          {pages.map(({ path, title }) => (
            <a href={`#/${path}`} aria-current={path === page?.path && "page"}>
              {title} {path === "cluster" && <HealthBadge />}
            </a>
          ))}
        </nav>
        <div class="row topbar-tools">
          {clusterId && (
            <small class="muted" title={`Cluster ${clusterId} at ${location.host}`}>
              Cluster <code>{clusterId.slice(0, 8)}</code>
            </small>
          )}
          <ThemeSwitch />
          <SignedInUser />
        </div>
      </header>
      <main class="stack">
        <WithFaults>
          {stream ? <StreamPage key={stream} stream={stream} tab={tab || firstTab} /> : <View />}
        </WithFaults>
        <p class="footnote">
          <span class="time-zone">Times are in your time zone, {timeZone}. </span>
          For help, run <code>shardstream help</code>.
        </p>
      </main>
    </>
  );
}

function StreamPage({ stream, tab }: { stream: string; tab: string }) {
  const View = streamTabs.find(({ path }) => path === tab)?.view ?? NotFound;
  // These tabs put the name into a path of the API, where "." and ".." would select another route.
  const unreachable = [".", ".."].includes(stream) && ["map", "tail", "search", "metrics"].includes(tab);
  const size = useSize(stream);
  // The stream's own route would also need the permission ListShards.
  const listed = usePoll<{ streams: StreamSummary[] }>(`streams?stream=${stream}`).data?.streams;
  const summary = listed?.find(({ name }) => name === stream);
  const mirror = useMirrors().get(stream);
  return (
    <IsMirror.Provider value={!!mirror}>
      <SummaryContext.Provider value={summary}>
        <div>
          <PageHeader title={stream}>
            {!mirror && (
              <FormButton form={putRecord(stream, summary)}>
                <RefusalNotice />
              </FormButton>
            )}
          </PageHeader>
          <p class="stream-size muted">
            {size &&
              `${size.partial ? "At least " : ""}${plural(size.records, "record")}, ${formatBytes(size.bytes)}`}
            {(size?.compressionRatio ?? 1) > 1 && `, compressed about ${size?.compressionRatio} times`}
            {!!size?.oldestMs && <span>. {describeReach(size)}</span>}
          </p>
          <RefusalNotice />
          {mirror && <MirrorCard mirror={mirror} />}
          <nav class="tabs" aria-label="Stream">
            {streamTabs.map(({ path, title }) => (
              <a
                href={streamHref(stream, path, ["tail", "search"].includes(path) ? layout() : [])}
                aria-current={path === tab && "page"}
              >
                {title}
              </a>
            ))}
          </nav>
        </div>
        {unreachable ? (
          <Empty title="This view cannot show this stream">
            <p>Browsers remove the name “{stream}” from addresses. Use Consumers, Settings or the AWS CLI.</p>
          </Empty>
        ) : (
          <View stream={stream} />
        )}
      </SummaryContext.Provider>
    </IsMirror.Provider>
  );
}

function NotFound() {
  return (
    <Empty title="This page does not exist">
      <a href="#/">Show all streams</a>
    </Empty>
  );
}
