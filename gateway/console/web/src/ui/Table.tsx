import type { ComponentChildren } from "preact";
import { useRef, useState } from "preact/hooks";
import { formatNumber } from "../lib/format";
import { Button } from "./basics";

export interface Column<Row> {
  title: string;
  cell: (row: Row) => ComponentChildren;
  numeric?: boolean;
  /** In pixels. */
  width?: number;
  /** Narrow screens omit the column. */
  wideOnly?: boolean;
  /** Lets the user sort all rows by this value. Numbers start with the largest. */
  sortBy?: (row: Row) => number | string;
}

interface Props<Row> {
  label: string;
  columns: Column<Row>[];
  rows: Row[];
  rowKey: (row: Row) => string | number;
  pageSize?: number;
  empty?: ComponentChildren;
  /** The title of the column by which the rows are sorted at first. */
  sortedBy?: string;
}

interface Order {
  title?: string;
  isReversed?: boolean;
}

/** A table with more rows lets the keyboard jump past their links. */
const shortTable = 10;

function sortRows<Row>(rows: Row[], columns: Column<Row>[], { title, isReversed }: Order) {
  const { sortBy, numeric } = columns.find((column) => column.title === title) ?? {};
  if (!sortBy) return { sorted: rows };
  const isDescending = !numeric === !!isReversed;
  const ascending = (a: Row, b: Row) => Number(sortBy(a) > sortBy(b)) - Number(sortBy(a) < sortBy(b));
  const sorted = rows.toSorted((a, b) => (isDescending ? ascending(b, a) : ascending(a, b)));
  return { sorted, direction: isDescending ? ("descending" as const) : ("ascending" as const) };
}

export function Table<Row>({ label, columns, rows, rowKey, pageSize = 25, empty, sortedBy }: Props<Row>) {
  const [wantedPage, setPage] = useState(0);
  const [order, setOrder] = useState<Order>({ title: sortedBy });
  const end = useRef<HTMLDivElement>(null);
  if (rows.length === 0) return <div class="empty">{empty ?? "Nothing to show."}</div>;
  const lastPage = Math.ceil(rows.length / pageSize) - 1;
  const page = Math.min(wantedPage, lastPage);
  const first = page * pageSize;
  const { sorted, direction } = sortRows(rows, columns, order);
  const shown = sorted.slice(first, first + pageSize);
  function sort(title: string) {
    setOrder({ title, isReversed: title === order.title && !order.isReversed });
    setPage(0);
  }
  const classOf = (column: Column<Row>) =>
    `${column.numeric ? "numeric" : ""} ${column.wideOnly ? "wide-only" : ""}`;
  return (
    <div>
      {shown.length > shortTable && (
        <button type="button" class="button small skip" onClick={() => end.current!.focus()}>
          Jump past the table
        </button>
      )}
      <div class="table">
        <table aria-label={label}>
          <thead>
            <tr>
              {columns.map((column) => (
                <th
                  scope="col"
                  class={classOf(column)}
                  style={{ width: column.width && `${column.width}px` }}
                  aria-sort={column.title === order.title ? direction : undefined}
                >
                  {column.sortBy ? (
                    <button type="button" onClick={() => sort(column.title)}>
                      {column.title}
                    </button>
                  ) : (
                    column.title
                  )}
                </th>
              ))}
            </tr>
          </thead>
          <tbody>
            {shown.map((row) => (
              <tr key={rowKey(row)}>
                {columns.map((column) => (
                  <td class={classOf(column)}>{column.cell(row)}</td>
                ))}
              </tr>
            ))}
          </tbody>
        </table>
      </div>
      <div ref={end} tabIndex={-1} />
      <Pager page={page} pageSize={pageSize} total={rows.length} onPage={setPage} />
    </div>
  );
}

interface PagerProps {
  page: number;
  pageSize: number;
  total: number;
  onPage: (page: number) => void;
}

export function Pager({ page, pageSize, total, onPage }: PagerProps) {
  if (total <= pageSize) return null;
  const end = Math.min(total, (page + 1) * pageSize);
  const lastPage = Math.ceil(total / pageSize) - 1;
  return (
    <div class="actions">
      <small class="muted">
        {formatNumber(page * pageSize + 1)}–{formatNumber(end)} of {formatNumber(total)}
      </small>
      {lastPage > 4 && (
        <Button small repeats disabled={page === 0} onClick={() => onPage(0)}>
          First
        </Button>
      )}
      <Button small repeats disabled={page === 0} onClick={() => onPage(page - 1)}>
        Previous
      </Button>
      <Button small repeats disabled={end === total} onClick={() => onPage(page + 1)}>
        Next
      </Button>
      {lastPage > 4 && (
        <Button small repeats disabled={end === total} onClick={() => onPage(lastPage)}>
          Last
        </Button>
      )}
    </div>
  );
}
