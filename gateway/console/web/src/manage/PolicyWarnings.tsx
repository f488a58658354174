import { type Poll, usePoll } from "../lib/hooks";
import { Notice } from "../ui";

interface Warnings {
  warnings: { stream: string; resource: string; causes: string[] }[];
  credentials?: string[];
}

const maxShown = 5;

export const usePolicyWarnings = () => usePoll<Warnings>("policy-warnings", 15_000);

export function CredentialsWarnings({ poll }: { poll: Poll<Warnings> }) {
  const warnings = poll.data?.credentials ?? [];
  if (warnings.length === 0) return null;
  return (
    <Notice tone="warn" title="The credentials file may allow more than it should">
      <ul class="breakable">
        {warnings.slice(0, maxShown).map((warning) => (
          <li>{warning}</li>
        ))}
      </ul>
      {warnings.length > maxShown && <p>Further warnings: {warnings.length - maxShown}.</p>}
    </Notice>
  );
}

/** Warns of mistakes in policies: of one stream with its consumers and queues, or of all. */
export function PolicyWarnings({ poll, stream }: { poll: Poll<Warnings>; stream?: string }) {
  const warnings = (poll.data?.warnings ?? []).filter((w) => stream === undefined || w.stream === stream);
  if (warnings.length === 0) return null;
  return (
    <Notice tone="warn" title="A resource policy may not do what it should">
      {warnings.slice(0, maxShown).map(({ resource, causes }) => (
        <div key={resource} class="breakable">
          <code>{resource}</code>
          <ul>
            {causes.map((cause) => (
              <li>{cause}</li>
            ))}
          </ul>
        </div>
      ))}
      {warnings.length > maxShown && <p>Further policies with a warning: {warnings.length - maxShown}.</p>}
    </Notice>
  );
}
