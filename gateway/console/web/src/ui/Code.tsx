import { useRef, useState } from "preact/hooks";
import { Button } from "./basics";

/** A block of text with a button that copies it. */
export function Code({ label, children }: { label?: string; children: string }) {
  const block = useRef<HTMLPreElement>(null);
  const [copied, setCopied] = useState(false);
  async function copy() {
    try {
      await navigator.clipboard.writeText(children);
    } catch {
      // A page on plain HTTP has no clipboard API.
      getSelection()?.selectAllChildren(block.current!);
      if (!document.execCommand("copy")) return;
    }
    setCopied(true);
    setTimeout(() => setCopied(false), 1500);
  }
  return (
    <div class="code">
      <div class="row spread">
        <small class="muted">{label}</small>
        <Button small variant="quiet" aria-live="polite" onClick={copy}>
          {copied ? "Copied" : "Copy"}
        </Button>
      </div>
      <pre ref={block} tabIndex={0}>
        {children}
      </pre>
    </div>
  );
}
