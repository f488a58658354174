import type { ComponentProps } from "preact";
import { useState } from "preact/hooks";
import { api, ApiError, kinesis } from "../lib/api";
import { awsCommand } from "../lib/cli";
import { useAction } from "../lib/hooks";
import { Button, Code, Dialog, ErrorNotice, Field, Notice, type Parent } from "../ui";
import { DeletionPreview, usePreview } from "./Deletion";
import { type Call, type Field as FormField, type Form, initialValues, type Values } from "./forms";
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

function send(call: Call): Promise<Record<string, unknown>> {
  return "route" in call
    ? api(call.route, { method: "PUT", body: call.input })
    : kinesis(call.operation, call.input, "headers" in call ? { headers: call.headers } : {});
}

function FormDialog({ form, onDone, onClose, children }: Props & { onClose: () => void }) {
  const [values, setValues] = useState(() => initialValues(form));
  const [receipt, setReceipt] = useState<string>();
  const action = useAction();
  const call = form.call(values);
  const warning = form.warning?.(values);
  const deletion = form.deletion?.(values);
  const preview = usePreview(deletion);
  const isMeasuring = deletion && !preview.data && !preview.error;
  const next =
    (receipt || (action.error instanceof ApiError && action.error.mayHaveApplied)) && form.next?.();
  const fields = Object.entries(form.fields).filter(([, field]) => field.shown?.(values) ?? true);

  function submit(event: Event) {
    event.preventDefault();
    if (action.busy) return;
    setReceipt(undefined);
    action.run(async () => {
      const output = await send(call);
      if (form.receipt) setReceipt(form.receipt(output));
      else onClose();
      onDone?.(values);
    });
  }

  return (
    <Dialog title={form.title} onClose={onClose}>
      <div class="manage-dialog columns">
        <form class="stack" onSubmit={submit}>
          {form.explanation && <p>{form.explanation}</p>}
          {children}
          {fields.map(([name, field]) => (
            <Field key={name} label={field.label} hint={field.hint}>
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
            <Button
              type="submit"
              variant={form.destructive ? "danger" : "primary"}
              disabled={isMeasuring || form.confirmed?.(values) === false}
              // A fast call ends between the clicks of a double click.
              onClick={(event) => event.detail > 1 && event.preventDefault()}
            >
              {action.busy ? "Sending…" : form.submit}
            </Button>
          </div>
          {form.receipt && <div role="status">{receipt && <Notice tone="good">{receipt}</Notice>}</div>}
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
  if (field.kind === "number") return <input type="number" {...shared} />;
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
