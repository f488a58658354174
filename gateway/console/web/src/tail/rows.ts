interface Payload {
  key: string;
  data?: string;
  size: number;
  /** The stored data is gzip. A search decodes data itself, and the tail adds plain. */
  gzip?: boolean;
  plain?: string;
  plainSize?: number;
  /** The data is still gzip or an aggregate. */
  undecoded?: boolean;
  /** The tail gives the start and the end of each value, in bytes, if the data has several JSON values. */
  values?: [number, number][];
}

export interface StoredRecord extends Payload {
  shard: number;
  sequence: string;
  arrivalMs: number;
  parts?: Payload[];
  partCount?: number;
  /** A search returns a matching part alone, with its index. */
  part?: number;
  /** A search for JSON fields returns each of several values alone, with its index. */
  valueIndex?: number;
  badAggregate?: boolean;
  /** The KPL has sent this aggregate's records again. */
  resent?: boolean;
  /** Where a search has found its text or regular expression, in bytes of the uncut data. */
  match?: { start: number; end: number; before: string; text: string; after: string };
}

/** A record, or one part of a KPL aggregate. */
export interface Row extends Omit<StoredRecord, "data" | "plain" | "plainSize" | "parts"> {
  id: string;
  /** Shorter than size if the gateway has truncated the data. */
  bytes: Uint8Array;
  text: string;
}

const utf8 = new TextDecoder();

export function toRows({ parts, ...record }: StoredRecord): Row[] {
  if (record.resent) return [];
  const value = record.valueIndex === undefined ? "" : `:${record.valueIndex}`;
  return (parts ?? [record]).map((payload, index) => {
    const { data = "", plain, plainSize, ...fields } = { ...record, ...payload };
    const binary = atob(plainSize ? (plain ?? "") : data);
    const bytes = new Uint8Array(binary.length).map((_, i) => binary.charCodeAt(i));
    const part = parts ? index : record.part;
    return {
      ...fields,
      id: record.sequence + (part === undefined ? "" : `.${part}`) + value,
      size: plainSize ?? fields.size,
      bytes,
      text: utf8.decode(bytes),
      part,
    };
  });
}

/** Returns the text of each JSON value of a row. */
export const valuesOf = (row: Row) =>
  row.values?.map(([start, end]) => utf8.decode(row.bytes.subarray(start, end))) ?? [row.text];

export const isTruncated = (row: Row) => row.bytes.length < row.size;

/** A stable sort keeps each key's order: arrival times never decrease in a shard, or from a parent to its child. */
export const byArrival = (a: Row, b: Row) => a.arrivalMs - b.arrivalMs;

const maxRows = 10_000;
const maxBytes = 16 << 20;

const bytesOf = (rows: Row[]) => rows.reduce((sum, row) => sum + row.bytes.length, 0);

/** Returns how many more rows fit a multiple of the page's limits. It is at most what one request may ask for. */
export const roomAfter = (rows: Row[], times = 1) =>
  bytesOf(rows) < times * maxBytes ? Math.min(maxRows, times * maxRows - rows.length) : 0;

/** Drops the oldest rows until the rest fits the page's limits. Matching rows leave last. */
export function trim(rows: Row[], matches: (row: Row) => boolean) {
  let count = rows.length;
  let bytes = bytesOf(rows);
  function stays(row: Row) {
    if (count <= maxRows && bytes <= maxBytes) return true;
    count--;
    bytes -= row.bytes.length;
    return false;
  }
  return rows.filter((row) => matches(row) || stays(row)).filter(stays);
}
