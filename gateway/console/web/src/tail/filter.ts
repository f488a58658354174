import { isNumber, parseJson } from "./render";
import type { Row } from "./rows";

export interface FilterTexts {
  key: string;
  text: string;
  path: string;
}

const stepPattern = /^(?:\.([^\s.[\]=!<>]+)|\[(\d+|\*)\]|\["([^"]*)"\])/;
const comparisonPattern = /^(==?|!=|<=?|>=?)\s*([^=<>\s].*)$/;
const joinedPattern = /\s(and|or)\s.*[=<>]|&&|\|\|/i;

/** Returns a test for a condition such as $.items[*].price > 10, or undefined if the syntax is wrong. */
function parseCondition(condition: string) {
  let rest = /^[$.[]/.test(condition) ? condition.replace(/^\$/, "") : `.${condition}`;
  const steps: string[] = [];
  for (let step; (step = stepPattern.exec(rest)); rest = rest.slice(step[0].length)) {
    steps.push(step[1] ?? step[2] ?? step[3]);
  }
  const comparison = comparisonPattern.exec(rest.trim());
  if (rest && !comparison) return undefined;
  if (comparison && !/^["']/.test(comparison[2]) && joinedPattern.test(comparison[2])) return undefined;
  return (text: string) =>
    steps
      .reduce(descend, [parseJson(text)])
      .some((value) => value !== undefined && (!comparison || compare(value, comparison[1], comparison[2])));
}

function descend(values: unknown[], step: string): unknown[] {
  return values
    .flatMap((value) => (value && typeof value === "object" && !isNumber(value) ? Object.entries(value) : []))
    .filter(([name]) => step === "*" || name === step)
    .map(([, member]) => member);
}

/** Integers stay exact. */
const toNumber = (text: string) => (/^-?\d+$/.test(text) ? BigInt(text) : Number(text));

/** Compares as internal/jsonmatch does. Quotes around the operand are optional. */
function compare(value: unknown, operator: string, operand: string) {
  const wanted = operand.replace(/^(["'])(.*)\1$/, "$2");
  const text = typeof value === "string" ? value : JSON.stringify(value);
  const ordersNumbers = /[<>]/.test(operator) && !isNaN(Number(wanted));
  if (ordersNumbers && !text.trim()) return false;
  const [left, right] = isNumber(value) || ordersNumbers ? [text, wanted].map(toNumber) : [text, wanted];
  const equal = left == right; // a bigint can equal a number
  if (operator === "!=") return !equal;
  if (equal) return operator.endsWith("=");
  if (typeof value === "object" && !isNumber(value)) return false;
  return (operator[0] === "<" && left < right) || (operator[0] === ">" && left > right);
}

/** Returns a filter that tests each row only once. The filter ignores an invalid path. */
export function compileFilter({ key, text, path }: FilterTexts) {
  const condition = path.trim() ? parseCondition(path.trim()) : null;
  const test = (row: Row) =>
    (!key || (key.endsWith("*") ? row.key.startsWith(key.slice(0, -1)) : row.key === key)) &&
    (!text || row.text.toLowerCase().includes(text.toLowerCase())) &&
    (!condition || condition(row.text));
  const results = new WeakMap<Row, boolean>();
  return {
    active: Boolean(key || text || condition),
    pathError:
      condition === undefined ? "Write a path like $.user.id, or one test like $.total > 10." : undefined,
    matches(row: Row) {
      if (!results.has(row)) results.set(row, test(row));
      return results.get(row)!;
    },
  };
}

export type Filter = ReturnType<typeof compileFilter>;
