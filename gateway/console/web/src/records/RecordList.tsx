import { useMemo, useRef } from "preact/hooks";
import { formatBytes, formatDateTime, formatMillis, formatTime } from "../lib/format";
import { cutPath } from "../tail/filter";
import { formats, hexPreview, isBinary, printable, type Format } from "../tail/render";
import { isTruncated, type Row } from "../tail/rows";
import { Badge, Pager, Segments, Table, type Column } from "../ui";
import { ColumnChooser } from "./ColumnChooser";
import { Excerpt, ValueText } from "./Excerpt";
import { valuesAt } from "./json";
import { moveFocus } from "./keys";
import { examine, indented, overlap, type Shown, type Sought } from "./marks";
import { RecordDialog } from "./RecordDialog";
import { useView } from "./view";
import "./records.css";

export const pageSize = 50;
const valuesPerCell = 3;
/** The widest column fits a UUID. The data gets the remaining pixels, and at least minDataWidth. */
const maxCharacters = 38;
const minDataWidth = 320;

/** Counts the cells of a text in a monospace font. East Asian characters take two, like the surrogate pairs of emoji. */
const cellsOf = (text: string) => text.replace(/[\u1100-\u11ff\u2e80-\ud7ff\uf900-\uffef]/g, "  ").length;

function formatArrival(ms: number) {
  const today = new Date(ms).toDateString() === new Date().toDateString();
  return today ? formatTime(ms) + formatMillis(ms) : formatDateTime(ms);
}

interface Props {
  stream: string;
  rows: Row[];
  caption: string;
  oldestFirst: boolean;
  sought: Sought;
  /** Narrows the query to a value or a partition key that the user has chosen. */
  onCondition: (condition: string) => void;
  onKey: (key: string) => void;
  /** Runs when the focus enters the list. The rows must then stop moving. */
  onInspect?: () => void;
}

/** The records of a search or a live tail. Only the rows of the visible page are parsed. */
export function RecordList({
  stream,
  rows,
  caption,
  oldestFirst,
  sought,
  onCondition,
  onKey,
  onInspect,
}: Props) {
  const view = useView();
  const pageNumber = Math.min(view.page, Math.max(0, Math.ceil(rows.length / pageSize) - 1));
  const visible = (oldestFirst ? rows : rows.toReversed()).slice(
    pageNumber * pageSize,
    (pageNumber + 1) * pageSize,
  );
  const page = useMemo(
    () => visible.map((row) => (view.format === "JSON" ? indented : examine)(row, sought)),
    [JSON.stringify([visible.map(({ id }) => id), sought, view.format])],
  );
  const widths = useRef(new Map<string, number>()).current;
  /** Fits a column to its texts. A column only grows, so that it keeps its place while records arrive. */
  function fit(id: string, length: (shown: Shown) => number) {
    const characters = Math.min(maxCharacters, Math.max(6, ...page.map(length)));
    widths.set(id, Math.max(widths.get(id) ?? 0, 24 + 7.6 * characters));
    return widths.get(id);
  }
  const columns: Column<Shown>[] = [
    {
      title: "Arrived",
      width: fit("arrived", ({ row }) => formatArrival(row.arrivalMs).length),
      cell: ({ row }) => <time class="mono muted">{formatArrival(row.arrivalMs)}</time>,
    },
    { title: "Shard", width: 56, cell: ({ row }) => row.shard, wideOnly: true },
    {
      title: "Key",
      width: fit("key", ({ row }) => cellsOf(printable(row.key))),
      cell: ({ row }) => <KeyCell name={row.key} onKey={onKey} />,
    },
    ...view.columns.map((path) => ({
      title: printable(path),
      width: fit(`field ${path}`, (shown) =>
        Math.max(
          cellsOf(path),
          valuesIn(shown, path)
            .slice(0, valuesPerCell)
            .reduce(
              (sum, { start, end }) =>
                sum + cellsOf(shown.row.text.slice(start, Math.min(end, start + maxCharacters))) + 2,
              -2,
            ),
        )),
      cell: (shown: Shown) => <FieldCell shown={shown} path={path} onCondition={onCondition} />,
    })),
    {
      title: "Data",
      cell: (shown) => <DataCell shown={shown} format={view.format} onOpen={() => view.open(shown.row.id)} />,
    },
    {
      title: "Size",
      width: 92,
      cell: ({ row }) => <span class="muted">{formatBytes(row.size)}</span>,
      numeric: true,
      wideOnly: true,
    },
  ];
  return (
    <>
      <div class="row spread">
        <p class="footnote">
          {caption} {oldestFirst ? "Oldest" : "Newest"} first.
        </p>
        <Segments label="Show data as" options={formats} value={view.format} onChange={view.setFormat} />
      </div>
      <ColumnChooser page={page} view={view} />
      <div
        class="records"
        style={{ "--width": `${columns.reduce((sum, { width = minDataWidth }) => sum + width, 0)}px` }}
        onFocusIn={onInspect}
        onKeyDown={(event) => moveFocus(event, "tbody tr")}
      >
        <Table
          label="Records"
          columns={columns}
          rows={page}
          rowKey={({ row }) => row.id}
          pageSize={pageSize}
          empty="No record in this page matches."
        />
        <Pager page={pageNumber} pageSize={pageSize} total={rows.length} onPage={view.setPage} />
      </div>
      {view.record && (
        <RecordDialog
          key={view.record}
          stream={stream}
          listed={rows.find(({ id }) => id === view.record)}
          sought={sought}
          view={view}
          onCondition={onCondition}
        />
      )}
    </>
  );
}

function KeyCell({ name, onKey }: { name: string; onKey: Props["onKey"] }) {
  const text = <code>{printable(name)}</code>;
  if (/^$|\*$|[\r\n]/.test(name)) return text; // the filter can't name this key alone
  return (
    <button
      type="button"
      class="record-button truncated"
      title={`Show only the key ${printable(name)}`}
      onClick={() => onKey(name)}
    >
      {text}
    </button>
  );
}

function valuesIn({ root }: Shown, path: string) {
  const { steps, rest } = cutPath(path);
  return rest ? [] : valuesAt(root, steps);
}

function FieldCell({
  shown,
  path,
  onCondition,
}: Pick<Props, "onCondition"> & { shown: Shown; path: string }) {
  const values = valuesIn(shown, path);
  const mayBeCut = shown.root && isTruncated(shown.row);
  if (values.length === 0 && !mayBeCut) return null;
  const marked = values.findIndex((value) => shown.marks.some((mark) => overlap(mark, value)));
  const some = values.slice(marked < valuesPerCell ? 0 : marked).slice(0, valuesPerCell);
  return (
    <div class="record-field" data-name={printable(path)}>
      {some.map((value) => (
        <ValueText
          shown={shown}
          value={value}
          path={path}
          length={80}
          lead={value.end - value.start > maxCharacters ? 10 : maxCharacters}
          onCondition={onCondition}
        />
      ))}
      {values.length > some.length && <small class="muted">+{values.length - some.length}</small>}
      {values.length === 0 && (
        <small class="muted" title="The list has only the start of this record. Open it.">
          not loaded
        </small>
      )}
    </div>
  );
}

function Preview({ shown: { row, marks }, format }: { shown: Shown; format: Format }) {
  const { match } = row;
  // The start of a record tells it from other records with the same match.
  const limits = { length: 160, lead: 32, head: row.text.slice(0, 32) };
  if (format !== "Hex" && match && match.end > row.bytes.length) {
    const mark = { start: match.before.length, end: match.before.length + match.text.length };
    return <Excerpt text={match.before + match.text + match.after} marks={[mark]} {...limits} />;
  }
  if (format === "Hex" || (isBinary(row) && marks.length === 0)) return <>{hexPreview(row.bytes)}</>;
  return (
    <Excerpt text={row.text} marks={marks} {...limits} length={format === "JSON" ? 300 : limits.length} />
  );
}

function DataCell({ shown, format, onOpen }: { shown: Shown; format: Format; onOpen: () => void }) {
  const { row } = shown;
  return (
    <button type="button" class="record-button record-data" aria-haspopup="dialog" onClick={onOpen}>
      <code class={format === "JSON" ? "indented" : undefined}>
        <Preview shown={shown} format={format} />
      </code>
      {row.size === 0 && <Badge>Empty</Badge>}
      {isBinary(row) && <Badge>Binary</Badge>}
      {row.part !== undefined && (
        <Badge tone="info">
          KPL {row.part + 1}
          {row.partCount && `/${row.partCount}`}
        </Badge>
      )}
      {row.gzip && <Badge tone="info">gzip</Badge>}
      {row.badAggregate && <Badge tone="warn">Invalid aggregate</Badge>}
      {isTruncated(row) && <Badge tone="warn">Truncated</Badge>}
    </button>
  );
}
