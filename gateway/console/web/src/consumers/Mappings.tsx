import { useState } from "preact/hooks";
import { EmptyList } from "../access/EmptyList";
import { forThisCluster } from "../lib/advice";
import { capitalize, formatNumber, plural } from "../lib/format";
import { usePoll } from "../lib/hooks";
import { streamHref, useRoute } from "../lib/router";
import {
  Age,
  Badge,
  Card,
  FilterInput,
  Lead,
  Loaded,
  Notice,
  PageHeader,
  Table,
  type Column,
  type Tone,
} from "../ui";
import { ConsumerDetail } from "./ConsumerDetail";
import { describe, formatBehind, obstacleOf, titleOf, type Consumer, type ConsumerListing } from "./model";
import { PauseButton } from "./PauseButton";

export function MappingsPage() {
  const { query } = useRoute();
  const name = query.get("name");
  return (
    <>
      <PageHeader title="Mappings" />
      {name ? (
        <>
          <div>
            <a href="#/mappings">← All mappings</a>
          </div>
          <ConsumerDetail key={name} id={{ name, stream: query.get("stream") ?? "", kind: "mapping" }} />
        </>
      ) : (
        <MappingList />
      )}
    </>
  );
}

function MappingList() {
  const poll = usePoll<ConsumerListing>("consumers", 1500);
  const [search, setSearch] = useState("");
  const label = (c: Consumer) => `${titleOf(c)} ${c.stream} ${c.name}`.toLowerCase();
  const all =
    poll.data?.consumers.filter((c) => c.mapping).sort((a, b) => label(a).localeCompare(label(b))) ?? [];
  const rows = all.filter((c) => label(c).includes(search.toLowerCase()));
  const troubled = all.find((c) => c.troubles);
  const columns: Column<Consumer>[] = [
    { title: "Function", cell: (c) => <NameCell consumer={c} /> },
    ...counts.map(([title, name, tone]) => ({
      title,
      numeric: true,
      wideOnly: true,
      cell({ mapping }: Consumer) {
        const n = mapping!.progress?.[name];
        return n === undefined ? (
          "–"
        ) : (
          <span class={n && tone ? `tone-${tone}` : undefined}>{formatNumber(n)}</span>
        );
      },
    })),
    { title: "Records behind", numeric: true, cell: formatBehind },
    { title: "Action", numeric: true, cell: (c) => <PauseButton small consumer={c} /> },
  ];
  return (
    <Loaded poll={poll}>
      {({ problem, ageMs }) => (
        <>
          {problem && (
            <Notice tone="warn" title="Counts may be missing">
              {capitalize(problem)}.
            </Notice>
          )}
          {troubled && <Lead {...describe(troubled)} />}
          {all.length === 0 ? (
            <EmptyList noun="mappings">
              <p>
                A mapping passes a stream's records to a function. Create one with{" "}
                <code>{forThisCluster("shardstream mapping create")}</code>.
              </p>
            </EmptyList>
          ) : (
            <Card
              title={plural(rows.length, "mapping")}
              actions={
                <>
                  <Age ms={ageMs} />
                  <FilterInput label="Filter mappings" value={search} onChange={setSearch} />
                </>
              }
            >
              <Table
                label="Mappings"
                columns={columns}
                rows={rows}
                rowKey={(c) => c.name}
                empty="No mapping matches."
              />
              {rows.some((c) => !c.mapping!.progress) && (
                <p class="footnote">If a row has no counts, open its mapping.</p>
              )}
            </Card>
          )}
        </>
      )}
    </Loaded>
  );
}

const counts: [title: string, name: "handled" | "filtered" | "discarded" | "expired", tone?: Tone][] = [
  ["Handled", "handled"],
  ["Filtered out", "filtered"],
  ["Discarded", "discarded", "warn"],
  ["Expired", "expired", "bad"],
];

function NameCell({ consumer }: { consumer: Consumer }) {
  const { name, stream, troubles, problem } = consumer;
  const { enabled, progress } = consumer.mapping!;
  return (
    <div class="client-text">
      <div class="row">
        <a href={`#/mappings?${new URLSearchParams({ name, stream })}`}>
          <strong>{titleOf(consumer)}</strong>
        </a>
        {!enabled && <Badge>Paused</Badge>}
        {troubles ? (
          <Badge tone="warn">{obstacleOf(consumer)!.badge}</Badge>
        ) : (
          enabled && <Badge tone="good">Enabled</Badge>
        )}
      </div>
      <small class="muted">
        reads <a href={streamHref(stream)}>{stream}</a>
        <span class="wide-only"> · {name}</span>
        <span class="narrow-only">
          {counts.map(
            ([title, name]) =>
              !!progress?.[name] && ` · ${formatNumber(progress[name])} ${title.toLowerCase()}`,
          )}
        </span>
        {problem && ` · ${problem}`}
      </small>
    </div>
  );
}
