// Writes paths and conditions in the grammar that tail/filter.ts reads.

import { splitCondition, unescapeJson } from "../tail/filter";
import { isLeaf, type Value } from "./json";

/** A condition must fit the gateway's limit of 4 KiB. */
const maxLength = 500;

/** The grammar has no escapes, so it can't hold a line break, or both kinds of quotes. */
function quote(text: string) {
  if (/(?!\t)[\p{Cc}\p{Cs}\u2028\u2029\ufffd]/u.test(text) || text.length > maxLength) return undefined;
  const mark = ['"', "'"].find((mark) => !text.includes(mark));
  return mark && mark + text + mark;
}

function stepTo({ name, parent }: Value) {
  if (parent!.kind === "array") return "[*]";
  if (/^(?!(and|or)$)[\p{L}_@][\p{L}\p{N}_-]{0,99}$/iu.test(name)) return `.${name}`;
  const quoted = name === "*" ? undefined : quote(name); // "*" selects all members
  return quoted && `[${quoted}]`;
}

/** Returns a path such as items[*].price, or undefined if the grammar can't name the value. */
export function pathOf(value: Value) {
  let path = "";
  for (; value.parent; value = value.parent) {
    const step = stepTo(value);
    if (!step) return undefined;
    path = step + path;
  }
  return path.startsWith(".") ? path.slice(1) : `$${path}`;
}

/** Returns the test for a value, if the grammar has one. Quotes keep "007" from comparing as a number. */
export function conditionFor(text: string, value: Value, path = pathOf(value)) {
  if (!isLeaf(value) || value.end - value.start > maxLength) return undefined;
  const source = text.slice(value.start, value.end);
  const operand = value.kind === "string" ? quote(unescapeJson(source)) : source;
  return path && operand && `${path} = ${operand}`;
}

/** Joins two conditions with "and". The grammar has no parentheses, so each alternative gets the other's tests. */
export function both(first: string, second: string) {
  if (!first.trim() || !second.trim()) return (first + second).trim();
  // Among several tests, a path without a comparison must start with $.
  const joinable = (test: string) =>
    /^\$|[=<>]/.test(test) ? test : `$${/^[.[]/.test(test) ? "" : "."}${test}`;
  const join = (tests: string[]) => [...new Set(tests.map((test) => joinable(test.trim())))].join(" and ");
  return splitCondition(first)
    .flatMap((a) => splitCondition(second).map((b) => join([...a, ...b])))
    .join(" or ");
}
