import { formatDuration, plural } from "../lib/format";
import { Table, type Column } from "../ui";
import type { Coverage, Lack, Mirror, Standby } from "./model";

/** A row needs a key of its own, because a restricted key sees no names. */
type Row<T> = T & { key: string };
const withKeys = <T,>(items: T[]): Row<T>[] => items.map((item, i) => ({ ...item, key: String(i) }));

const title = ({ kind, name = "" }: Standby | Lack) => <span class="breakable">{`${kind} ${name}`}</span>;

const carriedText = {
  pending: "Waits for the copy to reach its position from before the replacement",
  complete: "Has its position from before the replacement",
  partial: "Has only a part of its position from before the replacement",
};

function position(s: Standby): string {
  if (s.followedMs) return `${formatDuration(s.ageSeconds * 1000)} old`;
  return s.carried ? carriedText[s.carried] : "None";
}

const standbyColumns: Column<Row<Standby>>[] = [
  { title: "Standby", cell: title },
  {
    title: "Position from the source",
    cell: (s) => (
      <>
        {position(s)}
        {s.error && <p class="tone-warn breakable">{s.error}</p>}
      </>
    ),
  },
];

const lackColumns: Column<Row<Lack>>[] = [
  { title: "Only at the source", cell: title },
  { title: "Add it with", cell: (lack) => <code class="breakable">{lack.fix}</code> },
];

function RoleCoverage({ atMs, count, streams = [], error, partial, fix }: Coverage) {
  const isKnown = atMs > 0 && !error;
  return (
    <p class="breakable">
      {!isKnown && `The role's streams are unknown: ${error ?? "they are not listed yet"}. `}
      {count > 0 && (
        <>
          The role has {plural(count, "stream")} without a mirror: {streams.join(", ")}
          {count > streams.length && " and more"}. Run <code>{fix}</code>.{" "}
        </>
      )}
      {partial && "Only an unrestricted access key sees all streams without a mirror."}
      {isKnown && count === 0 && !partial && "Each stream of the role has a mirror."}
    </p>
  );
}

/** Shows how ready a mirror is for a failover. */
export function Readiness({ mirror }: { mirror: Mirror }) {
  const { standbys = [], lacks = [], lacksUnknown, coverage } = mirror;
  return (
    <>
      {standbys.length > 0 && (
        <Table
          label="Standby consumers"
          columns={standbyColumns}
          rows={withKeys(standbys)}
          rowKey={(s) => s.key}
          pageSize={5}
        />
      )}
      {lacks.length > 0 && (
        <Table
          label="What the mirror lacks"
          columns={lackColumns}
          rows={withKeys(lacks)}
          rowKey={(lack) => lack.key}
          pageSize={5}
        />
      )}
      {lacksUnknown && (
        <p class="breakable">The mirror may lack consumers or the policy of its source: {lacksUnknown}.</p>
      )}
      {coverage && <RoleCoverage {...coverage} />}
    </>
  );
}
