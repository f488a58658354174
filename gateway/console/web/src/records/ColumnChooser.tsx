import { useMemo, useRef, useState } from "preact/hooks";
import { cutPath } from "../tail/filter";
import { printable } from "../tail/render";
import { Button, FilterInput } from "../ui";
import { pathOf } from "./conditions";
import { isLeaf } from "./json";
import type { Shown } from "./marks";
import type { View } from "./view";

const fewFields = 8;
const manyFields = 60;
/** The chooser remembers this many fields, and looks at this many values of each record. */
const maxFields = 2000;
const maxValues = 300;

/** Adds the paths of a record's values, the outer values first. */
function addFields(fields: Set<string>, { root }: Shown) {
  const queue = root ? [root] : [];
  for (const value of queue) {
    const path = isLeaf(value) && pathOf(value);
    if (path && fields.size < maxFields) fields.add(path);
    queue.push(
      ...value.children.slice(0, Math.min(value.kind === "array" ? 3 : maxValues, maxValues - queue.length)),
    );
  }
}

/** Offers the fields of all records that the list has shown. They keep their places while records arrive. */
export function ColumnChooser({ page, view }: { page: Shown[]; view: View }) {
  const fields = useRef(new Set<string>()).current;
  useMemo(() => page.forEach((shown) => addFields(fields, shown)), [page]);
  const [search, setSearch] = useState<string>();
  const all = [...new Set([...fields, ...view.columns])];
  if (all.length === 0) return null;
  const expanded = search !== undefined;
  const typed = search?.trim() ?? "";
  const offered = all
    .filter((path) => path.toLowerCase().includes(typed.toLowerCase()))
    .filter((path, i) => i < (expanded ? manyFields : fewFields) || view.columns.includes(path));
  if (typed && !offered.includes(typed) && !cutPath(typed).rest) offered.push(typed);
  return (
    <div class="row record-columns" role="group" aria-label="Columns">
      <small class="muted">Columns</small>
      {offered.map((path) => (
        <button
          key={path}
          type="button"
          class="chip truncated"
          aria-pressed={view.columns.includes(path)}
          onClick={() => view.toggleColumn(path)}
        >
          {printable(path)}
        </button>
      ))}
      <Button
        small
        variant="quiet"
        aria-expanded={expanded}
        onClick={() => setSearch(expanded ? undefined : "")}
      >
        {expanded ? "Fewer" : "More…"}
      </Button>
      {expanded && <FilterInput label="Find or type a field" value={search} onChange={setSearch} />}
    </div>
  );
}
