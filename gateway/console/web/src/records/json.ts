// The view reads JSON as positions in a record's text. So numbers keep their digits, members keep their order,
// one set of marks serves text, columns and tree, and a truncated record has the fields before its cut.

import { maxDepth } from "../tail/render";
import { isTruncated, type Row } from "../tail/rows";

export interface Span {
  start: number;
  end: number;
}

/** The span of a string or a name excludes the quotes. */
export interface Value extends Span {
  kind: "object" | "array" | "string" | "literal";
  parent?: Value;
  children: Value[];
  /** The member's name, or the element's index. */
  name: string;
  nameSpan?: Span;
}

export const isLeaf = ({ kind }: Value) => kind === "string" || kind === "literal";

function scan(text: string): Value | undefined {
  const token =
    /[\s,]*(?:([{[])|([}\]])|"([^"\\]*(?:\\.[^"\\]*)*)"(\s*:)?|([-\d][-+.\deE]*|true|false|null)(?=[\s,}\]]))/y;
  const open: Value[] = [];
  let nameSpan: Span | undefined;
  for (let found; (found = token.exec(text));) {
    const [, opening, closing, string, colon = "", literal] = found;
    const end = token.lastIndex - colon.length - (string === undefined ? 0 : 1);
    const span = { start: end - ((string ?? literal)?.length ?? 1), end };
    const parent = open.at(-1);
    if (colon) nameSpan = span;
    else if (closing) {
      open.pop()!.end = end;
      if (open.length === 0) return text.slice(end).trim() ? undefined : parent;
    } else {
      const kind = opening === "{" ? "object" : opening ? "array" : literal ? "literal" : "string";
      const name = nameSpan ? stringAt(text, nameSpan) : String(parent?.children.length);
      const value: Value = { ...span, kind, parent, children: [], name, nameSpan };
      parent?.children.push(value);
      nameSpan = undefined;
      if (opening) value.end = text.length;
      if (opening && open.push(value) > maxDepth) return undefined;
    }
  }
  return open[0];
}

const stringAt = (text: string, { start, end }: Span): string => JSON.parse(text.slice(start - 1, end + 1));

/** Returns undefined unless the record is a JSON object or array. */
export function readJson(row: Row): Value | undefined {
  if (!/^\s*[{[]/.test(row.text)) return undefined;
  try {
    if (!isTruncated(row)) JSON.parse(row.text);
    return scan(row.text);
  } catch {
    return undefined;
  }
}

/** Returns the values at a path. Of members with one name, the last counts, as in the search. */
export function valuesAt(root: Value | undefined, steps: string[]): Value[] {
  const descend = (values: Value[], step: string) =>
    values.flatMap(({ children }) =>
      step === "*" ? children : (children.findLast(({ name }) => name === step) ?? []),
    );
  return steps.reduce(descend, root ? [root] : []);
}
