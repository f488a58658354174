import type { ComponentProps } from "preact";
import { useRef, useState } from "preact/hooks";
import { api, ApiError, kinesis, onlyStream } from "../lib/api";
import { awsCommand } from "../lib/cli";
import { useAction } from "../lib/hooks";
import { useSummary } from "../streams/summary";
import { Button, Code, Dialog, ErrorNotice, Field, Notice, type Parent } from "../ui";
import { DeletionPreview, usePreview } from "./Deletion";
import {
  type Call,
  type Field as FormField,
  type Form,
  initialValues,
  problemOf,
  type Values,
} from "./forms";
import "./manage.css";

interface Props extends Parent {
  form: Form;
  /** Runs after the call has succeeded. */
  onDone?: (values: Values) => void;
}

type ButtonStyle = Pick<ComponentProps<typeof Button>, "variant" | "small">;

/** A button that opens a form. Its text defaults to the form's title. The open form shows the children. */
export function FormButton({
  form,
  onDone,
  text,
  children,
  ...style
}: Props & ButtonStyle & { text?: string }) {
  const [open, setOpen] = useState(false);
  return (
    <>
      <Button
        variant={form.destructive ? "danger" : "plain"}
        aria-label={form.title}
        onClick={() => setOpen(true)}
        {...style}
      >
        {text ?? form.title}
      </Button>
      {open && (
        <FormDialog form={form} onDone={onDone} onClose={() => setOpen(false)}>
          {children}
        </FormDialog>
      )}
    </>
  );
}

function send(call: Call, streamId?: number): Promise<Record<string, unknown>> {
  const headers = { ...onlyStream(streamId), ...("headers" in call && call.headers) };
  return "route" in call
    ? api(call.route, { method: "PUT", body: call.input, headers })
    : kinesis(call.operation, call.input, { headers });
}

/** Returns the id of the page's stream as it was when the dialog first saw it. */
function useShownStreamId() {
  const shown = useRef<number>(undefined);
  const id = useSummary()?.id;
  return (shown.current ??= id);
}

function FormDialog({ form, onDone, onClose, children }: Props & { onClose: () => void }) {
  const [values, setValues] = useState(() => initialValues(form));
  const [receipt, setReceipt] = useState<{ text: string; values: Values }>();
  const action = useAction();
  const streamId = useShownStreamId();
  const fields = Object.entries(form.fields).filter(([, field]) => field.shown?.(values) ?? true);
  const isValid = fields.every(([name, field]) => !problemOf(name, field, values));
  const call = form.call(values);
  const warning = form.warning?.(values);
  const deletion = isValid ? form.deletion?.(values) : undefined;
  const preview = usePreview(deletion);
  const isMeasuring = deletion && !preview.data && !preview.error;
  const next =
    (receipt || (action.error instanceof ApiError && action.error.mayHaveApplied)) && form.next?.();
  const isReady = isValid && !isMeasuring && form.confirmed?.(values) !== false;
  const isSent = receipt?.values === values;

  const run = () =>
    action.run(async () => {
      setReceipt(undefined);
      const output = await send(call, streamId);
      if (form.receipt) setReceipt({ text: form.receipt(output), values });
      else onClose();
      onDone?.(values);
    });

  function submit(event: Event) {
    event.preventDefault();
    event.stopPropagation(); // the children of a form can open another one
    if (isReady && !isSent) run();
  }

  return (
    <Dialog title={form.title} onClose={onClose}>
      <div class="manage-dialog columns">
        <form class="stack" onSubmit={submit}>
          {form.explanation && <p>{form.explanation}</p>}
          {children}
          {fields.map(([name, field]) => (
            <Field key={name} label={field.label} hint={field.hint} error={problemOf(name, field, values)}>
              <Control
                field={field}
                value={values[name]}
                onChange={(value) => setValues((previous) => ({ ...previous, [name]: value }))}
              />
            </Field>
          ))}
          {warning && <Notice tone="warn">{warning}</Notice>}
          {deletion && <DeletionPreview poll={preview} />}
          <ErrorNotice error={action.error} />
          <div class="actions">
            <Button onClick={onClose}>{receipt ? "Done" : "Cancel"}</Button>
            {isSent && (
              <Button disabled={!isReady} onClick={run}>
                {form.submit} again
              </Button>
            )}
            <Button
              type="submit"
              variant={form.destructive ? "danger" : "primary"}
              disabled={!isReady || isSent}
            >
              {action.busy ? "Sending…" : form.submit}
            </Button>
          </div>
          {form.receipt && <div role="status">{receipt && <Notice tone="good">{receipt.text}</Notice>}</div>}
          {next && (
            <a href={next.href} onClick={onClose}>
              {next.text}
            </a>
          )}
        </form>
        <Equivalents call={call} terraform={form.terraform(values)} />
      </div>
    </Dialog>
  );
}

function Control({
  field,
  value,
  onChange,
}: {
  field: FormField;
  value: string;
  onChange: (value: string) => void;
}) {
  const shared = {
    value,
    placeholder: field.placeholder,
    required: !field.optional,
    onInput: (event: { currentTarget: { value: string } }) => onChange(event.currentTarget.value),
  };
  if (field.choices) {
    return (
      <select {...shared}>
        {Object.entries(field.choices).map(([choice, label]) => (
          <option value={choice}>{label}</option>
        ))}
      </select>
    );
  }
  if (field.kind === "lines") {
    const rows = Math.min(22, Math.max(6, String(field.initial).split("\n").length + 2));
    return <textarea class="mono" rows={rows} spellcheck={false} {...shared} />;
  }
  if (field.kind === "number") return <input type="number" step="any" {...shared} />;
  return (
    <input
      type="text"
      pattern={field.pattern}
      title={field.pattern && field.hint}
      autocomplete="off"
      autocapitalize="off"
      spellcheck={false}
      {...shared}
    />
  );
}

function Equivalents({ call, terraform }: { call: Call; terraform: ReturnType<Form["terraform"]> }) {
  return (
    <div class="stack">
      {"command" in call ? (
        <Code label="Shell">{call.command}</Code>
      ) : (
        <Code label={call.operation.includes("Queue") ? "AWS CLI 2.41 or later" : "AWS CLI"}>
          {awsCommand(call.operation, call.input)}
        </Code>
      )}
      {typeof terraform === "string" ? (
        <>
          <Code label="Terraform">{terraform}</Code>
          <small class="muted">
            To apply this here, set the provider's Kinesis endpoint to {location.origin}.
          </small>
        </>
      ) : (
        <small class="muted">{terraform.note}</small>
      )}
    </div>
  );
}
