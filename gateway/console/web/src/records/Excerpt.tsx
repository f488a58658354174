import { unescapeJson } from "../tail/filter";
import { printable } from "../tail/render";
import { conditionFor } from "./conditions";
import type { Span, Value } from "./json";
import { overlap, type Shown } from "./marks";

interface Props {
  text: string;
  marks: Span[];
  span?: Span;
  /** The most characters to show, and how many of them may precede the first mark. */
  length?: number;
  lead?: number;
  /** Precedes an excerpt that omits the start of the span. */
  head?: string;
  /** The span is inside a JSON string. */
  decode?: boolean;
}

/** Moves a position to the start of a word or a member, if one is within reach. */
const wordStart = (text: string, at: number, reach: number) =>
  at + text.slice(at, at + reach).search(/[\s,]/) + 1;

/** Shows a span of a text with its marks. Of a long span, it shows the part around the first mark. */
export function Excerpt({
  text,
  marks,
  span = { start: 0, end: text.length },
  length = Infinity,
  lead = length / 4,
  head = "",
  decode,
}: Props) {
  const inside = marks.filter((mark) => overlap(mark, span));
  const wholeCharacter = (at: number) => (/[\udc00-\udfff]/.test(text.charAt(at)) ? at - 1 : at);
  const isFar = inside.length > 0 && inside[0].start - span.start > 2 * head.length + 1.5 * lead;
  const start = wholeCharacter(isFar ? wordStart(text, inside[0].start - lead, lead / 2) : span.start);
  const end = wholeCharacter(Math.min(span.end, start + length));
  let at = start;
  function take(until: number) {
    const piece = text.slice(at, (at = Math.max(at, Math.min(until, end))));
    return printable((decode ? unescapeJson(piece) : piece).replaceAll("\r\n", "\n"));
  }
  const pieces = inside
    .toSorted((a, b) => a.start - b.start)
    .flatMap((mark) => {
      const [before, marked] = [take(mark.start), take(mark.end)];
      return [before, marked && <mark>{marked}</mark>];
    });
  return (
    <>
      {isFar && printable(head)}
      {isFar && <span class="muted">{head ? " … " : "…"}</span>}
      {pieces}
      {take(end)}
      {end < wholeCharacter(span.end) && "…"}
    </>
  );
}

interface ValueProps extends Pick<Props, "length" | "lead"> {
  shown: Shown;
  value: Value;
  /** The path for the condition, if a column has its own. */
  path?: string;
  quoted?: boolean;
  onCondition: (condition: string) => void;
}

/** Shows a JSON value. If a condition can name the value, it is a button that adds the condition. */
export function ValueText({
  shown: { row, marks },
  value,
  path,
  quoted,
  onCondition,
  ...limits
}: ValueProps) {
  const isString = value.kind === "string";
  const quote = isString && (quoted || value.start === value.end) && '"';
  const text = (
    <code class={`json-${value.kind}`}>
      {quote}
      <Excerpt text={row.text} marks={marks} span={value} decode={isString} {...limits} />
      {quote}
    </code>
  );
  const condition = conditionFor(row.text, value, path);
  if (!condition) return text;
  return (
    <button
      type="button"
      class="record-button"
      title={`Add the condition ${printable(condition)}`}
      onClick={() => onCondition(condition)}
    >
      {text}
    </button>
  );
}
