import { Field } from "../ui";
import type { Shard } from "./data";

interface Props {
  value: string;
  hash?: bigint;
  shard?: Shard;
  onInput: (key: string) => void;
}

export function KeyLookup({ value, hash, shard, onInput }: Props) {
  return (
    <div class="map-lookup">
      <Field label="Find a partition key">
        <input
          type="search"
          placeholder="customer-42"
          autocapitalize="off"
          spellcheck={false}
          value={value}
          onInput={(event) => onInput(event.currentTarget.value)}
        />
      </Field>
      <p role="status">
        {shard ? (
          <>
            This key lands in <strong>shard {shard.number}</strong>.{" "}
            <span class="muted">
              Its hash key is <code>{String(hash)}</code>.
            </span>
          </>
        ) : (
          <span class="muted">The MD5 hash of a record's partition key selects its shard.</span>
        )}
      </p>
    </div>
  );
}
