import { currentQuery, replaceQuery, useRoute } from "../lib/router";
import { formats, type Format } from "../tail/render";

const layoutNames = ["column", "format"];

/** Returns the parameters of the address that outlast a query: the columns and the format. */
export const layout = () => [...currentQuery()].filter(([name]) => layoutNames.includes(name));

/** Returns the state of the record view. It lives in the address. */
export function useView() {
  const { query } = useRoute();
  const columns = [...new Set(query.getAll("column"))];
  return {
    columns,
    toggleColumn: (path: string) =>
      replaceQuery({
        column: columns.includes(path) ? columns.filter((other) => other !== path) : [...columns, path],
      }),
    format: formats.find((format) => format === query.get("format")) ?? "Text",
    setFormat: (format: Format) => replaceQuery({ format: format === "Text" ? "" : format }),
    page: Math.max(0, parseInt(query.get("page") ?? "") - 1 || 0),
    setPage: (page: number) => replaceQuery({ page: page ? String(page + 1) : "" }),
    /** The id of the open record, or "". */
    record: query.get("record") ?? "",
    open: (record: string) => replaceQuery({ record }),
  };
}

export type View = ReturnType<typeof useView>;
