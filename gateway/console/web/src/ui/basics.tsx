import type { ComponentChildren, ComponentProps } from "preact";

export type Tone = "neutral" | "info" | "good" | "warn" | "bad";
export interface Parent {
  children?: ComponentChildren;
}

/** The title of a page. The children are its actions. */
export function PageHeader({ title, children }: Parent & { title: string }) {
  return (
    <div class="row spread page-header">
      <h1 title={title}>{title}</h1>
      <div class="row">{children}</div>
    </div>
  );
}

/** A view's answer in a few strong words, and the rest of the text with its leading punctuation. */
export interface Answer {
  headline: string;
  rest: string;
}

export function Lead({ headline, rest, tone }: Answer & { tone?: Tone }) {
  return (
    <p class="lead">
      <strong class={tone && `tone-${tone}`}>{headline}</strong>
      {rest}
    </p>
  );
}

export function Card({
  title,
  actions,
  children,
}: Parent & { title?: ComponentChildren; actions?: ComponentChildren }) {
  return (
    <section class="card stack" aria-label={typeof title === "string" ? title : undefined}>
      {(title || actions) && (
        <header class="row spread">
          <h2>{title}</h2>
          <div class="row">{actions}</div>
        </header>
      )}
      {children}
    </section>
  );
}

export function Badge({ tone = "neutral", children }: Parent & { tone?: Tone }) {
  return <span class={`badge tone-${tone}`}>{children}</span>;
}

type ButtonProps = ComponentProps<"button"> & {
  variant?: "plain" | "primary" | "danger" | "quiet";
  small?: boolean;
  /** Quick clicks each count, as in a pager. */
  repeats?: boolean;
};

/**
 * A button ignores the second click of a double click, and a key that is held down. These would repeat a fast action, or
 * hit the button that has taken the first one's place.
 */
export function Button({ variant = "plain", small, repeats, onClick, ...rest }: ButtonProps) {
  return (
    <button
      type="button"
      class={`button ${variant} ${small ? "small" : ""}`}
      onClick={(event) => (event.detail > 1 && !repeats ? event.preventDefault() : onClick?.(event))}
      onKeyDown={(event) => event.repeat && event.key === "Enter" && !repeats && event.preventDefault()}
      {...rest}
    />
  );
}

/** Labels the one input, select or textarea inside it. */
export function Field({
  label,
  hint,
  error,
  children,
}: Parent & { label: string; hint?: ComponentChildren; error?: string }) {
  return (
    <div class="field">
      <label>
        <span>{label}</span>
        {children}
      </label>
      {error ? (
        <small class="tone-bad" role="alert">
          {error}
        </small>
      ) : (
        hint && <small class="muted">{hint}</small>
      )}
    </div>
  );
}

/** One figure. An element of the class "stats" lays out several. */
export function Stat({
  label,
  value,
  hint,
  tone,
}: {
  label: string;
  value: ComponentChildren;
  hint?: ComponentChildren;
  tone?: Tone;
}) {
  return (
    <div class="stat">
      <small class="muted">{label}</small>
      <strong class={tone && `tone-${tone}`}>{value}</strong>
      {hint && <small class="muted">{hint}</small>}
    </div>
  );
}

/** A bar for a share from 0 to 1. The children state the value in words. */
export function Meter({ share, tone = "info", children }: Parent & { share: number; tone?: Tone }) {
  return (
    <span class="meter">
      <span class={`meter-track tone-${tone}`}>
        <span style={{ width: `${Math.min(1, share) * 100}%` }} />
      </span>
      <span>{children}</span>
    </span>
  );
}

/** One entry of a list of the class "facts". */
export function Fact({ label, children }: Parent & { label: string }) {
  return (
    <>
      <dt>{label}</dt>
      <dd>{children}</dd>
    </>
  );
}
