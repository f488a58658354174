import { useState } from "preact/hooks";
import { formatBytes, formatDateTime, formatMillis, formatTime, plural, shardId } from "../lib/format";
import { Badge, Code, Dialog, Notice, Segments, Table, type Column, type Parent } from "../ui";
import { formats, parseJson, preview, printable, render, type Format } from "./render";
import { isTruncated, type Row } from "./rows";
import "./tail.css";

function formatArrival(ms: number) {
  const today = new Date(ms).toDateString() === new Date().toDateString();
  return today ? formatTime(ms) + formatMillis(ms) : formatDateTime(ms);
}

interface Props {
  rows: Row[];
  caption: string;
  oldestFirst: boolean;
  /** Runs when the focus enters the list. The rows must then stop moving. */
  onInspect?: () => void;
  /** The list starts with its first record open. */
  openFirst?: boolean;
}

export function RecordList({ rows, caption, oldestFirst, onInspect, openFirst }: Props) {
  const [format, setFormat] = useState<Format>("Text");
  const [opened, setOpened] = useState(openFirst ? rows[0] : undefined);
  const columns: Column<Row>[] = [
    { title: "Arrived", cell: (row) => <time class="mono muted">{formatArrival(row.arrivalMs)}</time> },
    { title: "Shard", cell: (row) => row.shard, wideOnly: true },
    { title: "Key", cell: (row) => <code>{printable(row.key)}</code> },
    { title: "Data", cell: (row) => <DataCell row={row} format={format} onOpen={() => setOpened(row)} /> },
    {
      title: "Size",
      cell: (row) => <span class="muted">{formatBytes(row.size)}</span>,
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
        <Segments label="Show data as" options={formats} value={format} onChange={setFormat} />
      </div>
      <div class="tail-records" onFocusIn={onInspect}>
        <Table
          label="Records"
          columns={columns}
          rows={oldestFirst ? rows : rows.toReversed()}
          rowKey={(row) => row.id}
          pageSize={50}
          empty="No record in this page matches."
        />
      </div>
      {opened && <RecordDialog row={opened} listFormat={format} onClose={() => setOpened(undefined)} />}
    </>
  );
}

/** Names the shards whose records a list lacks. The children give the reason. */
export function Unreadable({ shards, children }: Parent & { shards: number[] }) {
  if (shards.length === 0) return null;
  const names = shards.length === 1 ? `shard ${shards[0]}` : plural(shards.length, "shard");
  return (
    <Notice tone="warn" title={`Cannot read ${names}`}>
      {children}
    </Notice>
  );
}

function DataCell({ row, format, onOpen }: { row: Row; format: Format; onOpen: () => void }) {
  return (
    <button type="button" class="tail-data" aria-haspopup="dialog" onClick={onOpen}>
      <code class={format === "JSON" ? "truncated indented" : "truncated"}>{preview(row, format)}</code>
      {row.size === 0 && <Badge>Empty</Badge>}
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

function RecordDialog({ row, listFormat, onClose }: { row: Row; listFormat: Format; onClose: () => void }) {
  const isJson = parseJson(row.text) !== undefined;
  const [format, setFormat] = useState(isJson && listFormat === "Text" ? "JSON" : listFormat);
  return (
    <Dialog title="Record" onClose={onClose}>
      <dl class="facts">
        <dt>Key</dt>
        <dd class="mono">{printable(row.key)}</dd>
        <dt>Arrived</dt>
        <dd class="mono">{formatDateTime(row.arrivalMs) + formatMillis(row.arrivalMs)}</dd>
        <dt>Shard</dt>
        <dd class="mono">{shardId(row.shard)}</dd>
        <dt>Sequence</dt>
        <dd class="mono">
          {row.sequence}
          {row.part !== undefined && `, sub-sequence ${row.part}`}
        </dd>
      </dl>
      {isTruncated(row) && (
        <Notice tone="warn">
          This is the first {formatBytes(row.bytes.length)} of {formatBytes(row.size)}. The CLI command prints
          whole records.
        </Notice>
      )}
      {row.gzip && <Notice>The record is stored as gzip. This is its decoded data.</Notice>}
      {row.badAggregate && (
        <Notice tone="warn">
          The data starts like a KPL aggregate, but its MD5 or its structure is wrong.
        </Notice>
      )}
      <Segments label="Show data as" options={formats} value={format} onChange={setFormat} />
      <Code label={format === "JSON" && !isJson ? "Not JSON; shown as text" : formatBytes(row.size)}>
        {render(row, format)}
      </Code>
    </Dialog>
  );
}
