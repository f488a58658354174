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
}

export interface StoredRecord extends Payload {
  shard: number;
  sequence: string;
  arrivalMs: number;
  parts?: Payload[];
  partCount?: number;
  /** A search returns a matching part alone, with its index. */
  part?: number;
  badAggregate?: boolean;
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
  return (parts ?? [record]).map((payload, index) => {
    const { data = "", plain, plainSize, ...fields } = { ...record, ...payload };
    const binary = atob(plainSize ? (plain ?? "") : data);
    const bytes = new Uint8Array(binary.length).map((_, i) => binary.charCodeAt(i));
    const part = parts ? index : record.part;
    return {
      ...fields,
      id: part === undefined ? record.sequence : `${record.sequence}.${part}`,
      size: plainSize ?? fields.size,
      bytes,
      text: utf8.decode(bytes),
      part,
    };
  });
}

export const isTruncated = (row: Row) => row.bytes.length < row.size;

/** A stable sort keeps each key's order: arrival times never decrease in a shard, or from a parent to its child. */
export const byArrival = (a: Row, b: Row) => a.arrivalMs - b.arrivalMs;

const maxRows = 10_000;
const maxBytes = 16 << 20;

const bytesOf = (rows: Row[]) => rows.reduce((sum, row) => sum + row.bytes.length, 0);

/** Returns how many more rows fit the page's limits. */
export const roomAfter = (rows: Row[]) => (bytesOf(rows) < maxBytes ? maxRows - rows.length : 0);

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
