/** Lets the arrow keys, Home and End move among the buttons of a table or a tree. lineSelector selects its lines. */
export function moveFocus(event: KeyboardEvent, lineSelector: string) {
  const focused = event.target as HTMLButtonElement;
  const lines = [...(event.currentTarget as Element).querySelectorAll(lineSelector)]
    .map((line) => [...line.querySelectorAll("button")])
    .filter((buttons) => buttons.length > 0);
  const y = lines.findIndex((buttons) => buttons.includes(focused));
  if (y < 0 || event.altKey || event.metaKey || event.ctrlKey) return;
  const x = lines[y].indexOf(focused);
  const distance = (button: Element) =>
    Math.abs(button.getBoundingClientRect().x - focused.getBoundingClientRect().x);
  const candidates: Record<string, HTMLButtonElement[] | undefined> = {
    ArrowUp: lines[y - 1],
    ArrowDown: lines[y + 1],
    ArrowLeft: lines[y].slice(0, x).slice(-1),
    ArrowRight: lines[y].slice(x + 1, x + 2),
    Home: lines[0],
    End: lines.at(-1),
  };
  const next = candidates[event.key]?.toSorted((a, b) => distance(a) - distance(b))[0];
  if (next) event.preventDefault();
  next?.focus();
}
