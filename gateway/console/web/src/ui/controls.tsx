import { Button } from "./basics";

interface Props<T> {
  label: string;
  value: T;
  onChange: (value: T) => void;
}

/** The input that filters a card's table. */
export function FilterInput({ label, value, onChange }: Props<string>) {
  return (
    <input
      type="search"
      aria-label={label}
      placeholder={label}
      value={value}
      onInput={(event) => onChange(event.currentTarget.value)}
    />
  );
}

/** A row of buttons, of which one is pressed. */
export function Segments<T extends string>({
  label,
  options,
  value,
  onChange,
}: Props<T> & { options: readonly T[] }) {
  return (
    <div class="segments" role="group" aria-label={label}>
      {options.map((option) => (
        <Button small aria-pressed={option === value} onClick={() => onChange(option)}>
          {option}
        </Button>
      ))}
    </div>
  );
}
