import { useLayoutEffect, useRef } from "preact/hooks";
import { Button, type Parent } from "./basics";

/** A modal dialog that is open while it is rendered. Its buttons go into an element of the class "actions". */
export function Dialog({ title, onClose, children }: Parent & { title: string; onClose: () => void }) {
  const ref = useRef<HTMLDialogElement>(null);
  useLayoutEffect(() => {
    const dialog = ref.current!;
    dialog.showModal();
    return () => dialog.close();
  }, []);
  return (
    <dialog ref={ref} aria-label={title} onCancel={onClose}>
      <div class="stack">
        <h2>{title}</h2>
        {children}
      </div>
      <Button small variant="quiet" aria-label="Close" onClick={onClose}>
        ×
      </Button>
    </dialog>
  );
}
