import { useState } from "preact/hooks";
import { api } from "../lib/api";
import { plural } from "../lib/format";
import { useAction } from "../lib/hooks";
import { replaceQuery } from "../lib/router";
import { Button, Card, ErrorNotice, Fact, Notice } from "../ui";
import { BatchRecords } from "./BatchRecords";
import type { Consumer, FailingBatch } from "./model";
import { RecordLink } from "./OldestRecords";
import { SkipDialog } from "./SkipDialog";

const canBisect = (batch: FailingBatch) => batch.records > 1 && !batch.endsWindow;

/** The batches on which a mapping is stuck, with their records and the ways past them. */
export function FailingBatches({ consumer }: { consumer: Consumer }) {
  const { name, stream, mapping } = consumer;
  const [shownId, setShownId] = useState<string>();
  // An open dialog keeps its batch, even if the mapping moves on.
  const [toSkip, setToSkip] = useState<FailingBatch>();
  const action = useAction();
  const [bisects, setBisects] = useState(false);
  async function bisect() {
    await api(`mappings/${name}`, { method: "PUT", body: { BisectBatchOnFunctionError: true } });
    setBisects(true);
  }
  function toggle({ id }: FailingBatch) {
    replaceQuery({ page: "", record: "" });
    setShownId(id === shownId ? undefined : id);
  }
  const buttons = (batch: FailingBatch) => (
    <>
      <Button onClick={() => toggle(batch)}>{batch.id === shownId ? "Hide" : "Show"} records</Button>
      {canBisect(batch) && (
        <Button disabled={action.busy} onClick={() => action.run(bisect)}>
          Isolate the bad record
        </Button>
      )}
      <Button onClick={() => setToSkip(batch)}>Skip…</Button>
    </>
  );
  return (
    <>
      <ErrorNotice error={action.error} />
      {bisects && (
        <div role="status">
          <Notice>Bisection is on. The mapping halves a failing batch at each retry.</Notice>
        </div>
      )}
      {mapping?.progress?.failingBatches?.map((batch) => (
        <Card key={batch.id} title={`Failing batch in shard ${batch.shard}`} actions={buttons(batch)}>
          <p>
            The mapping keeps retrying {batch.endsWindow && "the final invocation of a window with "}
            {plural(batch.records, "record")}.
            {canBisect(batch) &&
              " Isolating turns on the mapping's bisection, so that a skip loses no good records."}
          </p>
          <dl class="facts breakable">
            <Fact label="First record">
              <RecordLink stream={stream} sequence={batch.firstSequence} />
            </Fact>
            {batch.span > 1 && (
              <Fact label="Last record">
                <RecordLink stream={stream} sequence={batch.lastSequence} />
              </Fact>
            )}
          </dl>
          {batch.id === shownId && <BatchRecords stream={stream} batch={batch} />}
        </Card>
      ))}
      {toSkip && <SkipDialog consumer={consumer} batch={toSkip} onClose={() => setToSkip(undefined)} />}
    </>
  );
}
