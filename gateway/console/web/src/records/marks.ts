// Finds the parts of a record's text that made it match.

import { cutPath, parseTest, splitCondition } from "../tail/filter";
import { parseJson } from "../tail/render";
import type { Row } from "../tail/rows";
import { readJson, valuesAt, type Span, type Value } from "./json";

export interface Sought {
  text?: string;
  regexp?: string;
  where?: string;
  pattern?: string;
}

/** A row with all that the view needs to show it. */
export interface Shown {
  row: Row;
  root?: Value;
  /** The most telling mark is first. Marks can overlap. */
  marks: Span[];
}

const maxMarks = 200;

export function examine(row: Row, { text, where, pattern }: Sought): Shown {
  const root = readJson(row);
  const marks = [
    ...located(row),
    ...(text ? occurrences(row.text, text) : []),
    ...(root && where ? passing(row.text, root, where) : []),
    ...(root && pattern ? named(root, parseJson(pattern)) : []),
  ];
  return { row, root, marks: marks.slice(0, maxMarks) };
}

/** Like examine, but indents the text if it is JSON. */
export function indented(row: Row, sought: Sought): Shown {
  const text = JSON.stringify(parseJson(row.text), null, 2);
  if (!text) return examine(row, sought);
  return examine({ ...row, text, match: undefined }, { ...sought, text: sought.text || row.match?.text });
}

function located({ match, bytes }: Row): Span[] {
  if (!match || match.start >= bytes.length) return [];
  const [start, end] = [match.start, match.end].map(
    (at) => new TextDecoder().decode(bytes.subarray(0, at)).length,
  );
  return [{ start, end }];
}

const literally = (text: string) => text.replace(/[\\^$.*+?()[\]{}|/]/g, "\\$&");
const asEscapes = (text: string) =>
  text.replace(/[^]/g, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`);

/** Returns an expression for a character in a JSON string. Its alternatives exclude each other, so it can't backtrack. */
function spellings(c: string) {
  const all = [JSON.stringify(c).slice(1, -1), asEscapes(c.toLowerCase()), asEscapes(c.toUpperCase())];
  if (c !== "\\") all.push(c, c.replace("/", "\\/"));
  return `(?:${[...new Set(all)].map(literally).join("|")})`;
}

function occurrences(data: string, text: string) {
  const spans: Span[] = [];
  const escaped = text.length <= 200 && data.includes("\\") ? `|${[...text].map(spellings).join("")}` : "";
  for (const found of data.matchAll(new RegExp(literally(text) + escaped, "giu"))) {
    if (spans.push({ start: found.index, end: found.index + found[0].length }) === maxMarks) break;
  }
  return spans;
}

/** Returns the values that pass the tests of the alternatives that hold. */
function passing(text: string, root: Value, condition: string): Span[] {
  function valuesOf(test: string) {
    const { steps, rest } = cutPath(test.trim());
    const passes = parseTest(`$${rest}`);
    return valuesAt(root, steps).filter(({ kind, start, end }) =>
      passes?.(parseJson(kind === "string" ? text.slice(start - 1, end + 1) : text.slice(start, end))),
    );
  }
  return splitCondition(condition)
    .map((tests) => tests.map(valuesOf))
    .filter((tests) => tests.every((values) => values.length > 0))
    .flat(2);
}

/** Returns the values that a pattern tests. */
function named(value: Value, pattern: unknown): Span[] {
  if (Array.isArray(pattern)) return [value];
  if (!pattern || typeof pattern !== "object") return [];
  if (value.kind === "array") return value.children.flatMap((element) => named(element, pattern));
  return Object.entries(pattern).flatMap(([name, inner]) =>
    name === "$or" && Array.isArray(inner)
      ? inner.flatMap((alternative) => named(value, alternative))
      : valuesAt(value, [name]).flatMap((member) => named(member, inner)),
  );
}

export const overlap = (a: Span, b: Span) => a.start < b.end && b.start < a.end;
