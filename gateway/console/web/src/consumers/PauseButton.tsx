import { useState } from "preact/hooks";
import { api } from "../lib/api";
import { shardstreamCommand } from "../lib/cli";
import { useAction } from "../lib/hooks";
import { Button, Code, Dialog, ErrorNotice } from "../ui";
import { titleOf, type Consumer } from "./model";

interface Props {
  consumer: Consumer;
  small?: boolean;
}

/** Pauses or resumes a mapping, after a confirmation. Other consumers have no such button. */
export function PauseButton(props: Props) {
  // An open dialog keeps its meaning if somebody else changes the mapping.
  const [asked, setAsked] = useState<Consumer>();
  if (!props.consumer.mapping) return null;
  return (
    <>
      <Button small={props.small} onClick={() => setAsked(props.consumer)}>
        {verbFor(props.consumer)}…
      </Button>
      {asked && <PauseDialog {...props} consumer={asked} onClose={() => setAsked(undefined)} />}
    </>
  );
}

const verbFor = ({ mapping }: Consumer) => (mapping!.enabled ? "Pause" : "Resume");

function PauseDialog({ consumer, onClose }: Props & { onClose: () => void }) {
  const action = useAction();
  const verb = verbFor(consumer);
  async function change() {
    await api(`mappings/${consumer.name}`, { method: "PUT", body: { Enabled: verb === "Resume" } });
    onClose();
  }
  return (
    <Dialog title={`${verb} ${titleOf(consumer)}`} onClose={onClose}>
      <p>
        {verb === "Pause"
          ? `The mapping stops invoking its function, and keeps its position. Records that expire in ${consumer.stream} during the pause never reach the function.`
          : `The mapping continues at its position in ${consumer.stream}.`}
      </p>
      <Code label="Shell">{shardstreamCommand(`mapping ${verb.toLowerCase()}`, [consumer.name])}</Code>
      <ErrorNotice error={action.error} />
      <div class="actions">
        <Button onClick={onClose}>Cancel</Button>
        <Button variant="primary" disabled={action.busy} onClick={() => action.run(change)}>
          {verb}
        </Button>
      </div>
    </Dialog>
  );
}
