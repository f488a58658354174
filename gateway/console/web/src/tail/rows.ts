interface Payload {
  key: string;
  data?: string;
  size: number;
}

export interface StoredRecord extends Payload {
  shard: number;
  sequence: string;
  arrivalMs: number;
  parts?: Payload[];
  partCount?: number;
  badAggregate?: boolean;
}

/** A record, or one part of a KPL aggregate. */
export interface Row extends Omit<StoredRecord, "data" | "parts"> {
  id: string;
  /** Shorter than size if the gateway has truncated the data. */
  bytes: Uint8Array;
  text: string;
  /** The sub-sequence number within an aggregate. */
  part?: number;
}

const utf8 = new TextDecoder();

export function toRows({ parts, ...record }: StoredRecord): Row[] {
  return (parts ?? [record]).map((payload, index) => {
    const { data = "", ...fields } = { ...record, ...payload };
    const binary = atob(data);
    const bytes = new Uint8Array(binary.length).map((_, i) => binary.charCodeAt(i));
    return {
      ...fields,
      id: `${record.sequence}.${index}`,
      bytes,
      text: utf8.decode(bytes),
      part: parts && index,
    };
  });
}

export const isTruncated = (row: Row) => row.bytes.length < row.size;

const maxRows = 10_000;
const maxBytes = 16 << 20;

/** Drops the oldest rows until the rest fits the page's limits. Matching rows leave last. */
export function trim(rows: Row[], matches: (row: Row) => boolean) {
  let count = rows.length;
  let bytes = rows.reduce((sum, row) => sum + row.bytes.length, 0);
  function stays(row: Row) {
    if (count <= maxRows && bytes <= maxBytes) return true;
    count--;
    bytes -= row.bytes.length;
    return false;
  }
  return rows.filter((row) => matches(row) || stays(row)).filter(stays);
}
