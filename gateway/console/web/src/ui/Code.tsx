import type { ComponentChildren } from "preact";
import { useRef, useState } from "preact/hooks";
import { Button } from "./basics";

/** A block of text with a button that copies it. A view replaces the plain text on the screen. */
export function Code({
  label,
  view,
  children,
}: {
  label?: string;
  view?: ComponentChildren;
  children: string;
}) {
  const block = useRef<HTMLDivElement>(null);
  const [copied, setCopied] = useState(false);
  async function copy() {
    try {
      await navigator.clipboard.writeText(children);
    } catch {
      // A page on plain HTTP has no clipboard API.
      getSelection()?.selectAllChildren(block.current!);
      const fill = (event: ClipboardEvent) => {
        event.clipboardData!.setData("text/plain", children);
        event.preventDefault();
      };
      document.addEventListener("copy", fill);
      const done = document.execCommand("copy");
      document.removeEventListener("copy", fill);
      if (!done) return;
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
      <div ref={block}>{view ?? <pre tabIndex={0}>{children}</pre>}</div>
    </div>
  );
}
