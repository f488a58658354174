import { useState } from "preact/hooks";
import { formatNumber, plural } from "../lib/format";
import { printable } from "../tail/render";
import { Button } from "../ui";
import { pathOf } from "./conditions";
import { Excerpt, ValueText } from "./Excerpt";
import { isLeaf, type Value } from "./json";
import { moveFocus } from "./keys";
import { overlap, type Shown } from "./marks";
import type { View } from "./view";

/** A branch shows this many children at first, and a value this many characters. */
const firstChildren = 50;
const firstCharacters = 600;
/** All branches inside a value of this length start open. */
const smallValue = 4000;

interface Props {
  shown: Shown;
  value: Value;
  view: View;
  onCondition: (condition: string) => void;
}

export function Tree(props: Props) {
  return (
    <div
      class="record-tree"
      role="group"
      aria-label="Fields"
      onKeyDown={(event) => moveFocus(event, ".tree-line")}
    >
      <Children {...props} />
    </div>
  );
}

const withName = ({ nameSpan, start, end }: Value) => ({ start: nameSpan?.start ?? start, end });
const holdsFirstMark = ({ marks: [mark] }: Shown, value: Value) =>
  Boolean(mark) && overlap(mark, withName(value)) && mark.start >= withName(value).start - 1;

function Children(props: Props) {
  const { children } = props.value;
  const [[from, to], setRange] = useState(() => {
    const marked = children.findIndex((child) => holdsFirstMark(props.shown, child));
    const from = marked < firstChildren ? 0 : marked - 2;
    return [from, from + firstChildren];
  });
  const step = Math.min(to - from, 1000);
  const more = (hidden: number, word: string, range: [number, number]) =>
    hidden > 0 && (
      <li class="tree-line">
        <Button small variant="quiet" onClick={() => setRange(range)}>
          Show {word} ({formatNumber(hidden)} hidden)
        </Button>
      </li>
    );
  return (
    <ul>
      {more(from, "earlier", [Math.max(0, from - step), to])}
      {children.slice(from, to).map((child) => (
        <Member key={child.start} {...props} value={child} />
      ))}
      {more(children.length - to, "more", [from, to + step])}
    </ul>
  );
}

function Member(props: Props) {
  const { shown, value, view, onCondition } = props;
  const { kind, children, nameSpan } = value;
  const [open, setOpen] = useState(
    value.parent!.end - value.parent!.start < smallValue || holdsFirstMark(shown, value),
  );
  const [length, setLength] = useState(firstCharacters);
  const path = pathOf(value);
  const isBranch = children.length > 0;
  const name = (
    <code class={nameSpan ? "tree-name" : "tree-name muted"}>
      {nameSpan ? (
        <Excerpt text={shown.row.text} marks={shown.marks} span={nameSpan} length={200} decode />
      ) : (
        value.name
      )}
      :
    </code>
  );
  function foldByKey(event: KeyboardEvent) {
    if (event.key !== (open ? "ArrowLeft" : "ArrowRight")) return;
    event.stopPropagation();
    setOpen(!open);
  }
  const count = plural(children.length, kind === "array" ? "item" : "field");
  const hidesMark = !open && shown.marks.some((mark) => overlap(mark, value));
  const size = value.end - value.start;
  return (
    <li>
      <div class="tree-line">
        {isBranch ? (
          <button
            type="button"
            class="record-button"
            aria-expanded={open}
            onClick={() => setOpen(!open)}
            onKeyDown={foldByKey}
          >
            {name} <small class="muted">{hidesMark ? <mark>{count}</mark> : count}</small>
          </button>
        ) : (
          <div>
            {name}{" "}
            <ValueText
              shown={shown}
              value={value}
              length={length}
              lead={size > length ? length / 4 : size}
              quoted
              onCondition={onCondition}
            />
            {isLeaf(value) && size > length && (
              <Button small variant="quiet" onClick={() => setLength(8 * length)}>
                Show more text
              </Button>
            )}
          </div>
        )}
        {path && (
          <button
            type="button"
            class="chip"
            aria-label={`Column ${printable(path)}`}
            aria-pressed={view.columns.includes(path)}
            onClick={() => view.toggleColumn(path)}
          >
            Column
          </button>
        )}
      </div>
      {isBranch && open && <Children {...props} />}
    </li>
  );
}
