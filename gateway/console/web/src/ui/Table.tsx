import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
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
}

interface Props<Row> {
  label: string;
  columns: Column<Row>[];
  rows: Row[];
  rowKey: (row: Row) => string | number;
  pageSize?: number;
  empty?: ComponentChildren;
}

export function Table<Row>({ label, columns, rows, rowKey, pageSize = 25, empty }: Props<Row>) {
  const [wantedPage, setPage] = useState(0);
  if (rows.length === 0) return <div class="empty">{empty ?? "Nothing to show."}</div>;
  const lastPage = Math.ceil(rows.length / pageSize) - 1;
  const page = Math.min(wantedPage, lastPage);
  const first = page * pageSize;
  const shown = rows.slice(first, first + pageSize);
  const classOf = (column: Column<Row>) =>
    `${column.numeric ? "numeric" : ""} ${column.wideOnly ? "wide-only" : ""}`;
  return (
    <div>
      <div class="table">
        <table aria-label={label}>
          <thead>
            <tr>
              {columns.map((column) => (
                <th
                  scope="col"
                  class={classOf(column)}
                  style={{ width: column.width && `${column.width}px` }}
                >
                  {column.title}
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
        <Button small disabled={page === 0} onClick={() => onPage(0)}>
          First
        </Button>
      )}
      <Button small disabled={page === 0} onClick={() => onPage(page - 1)}>
        Previous
      </Button>
      <Button small disabled={end === total} onClick={() => onPage(page + 1)}>
        Next
      </Button>
      {lastPage > 4 && (
        <Button small disabled={end === total} onClick={() => onPage(lastPage)}>
          Last
        </Button>
      )}
    </div>
  );
}
