import type { ComponentChildren } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { useAction } from "../hooks";
import { ErrorNotice, type Titled } from "./basics";

interface Props extends Titled {
  /** The label of the button that calls `onSubmit`. */
  verb?: string;
  danger?: boolean;
  /** The dialog closes if this succeeds, and shows the error otherwise. */
  onSubmit?(): Promise<unknown>;
  onClose(): void;
  actions?: ComponentChildren;
}

/** A modal form. The browser confines the focus to it, and restores the focus afterwards. */
export function Dialog({ title, verb, danger, onSubmit, onClose, actions, children }: Props) {
  const dialog = useRef<HTMLDialogElement>(null);
  const { busy, error, run } = useAction();
  const close = () => dialog.current?.close();
  useLayoutEffect(() => dialog.current!.showModal(), []);

  function submit(event: Event) {
    event.preventDefault();
    if (onSubmit && !busy) void run(() => onSubmit().then(close));
  }

  return (
    <dialog
      ref={dialog}
      aria-label={title}
      onClose={onClose}
      onCancel={(event) => busy && event.preventDefault()}
    >
      <form class="stack" onSubmit={submit}>
        <h2>{title}</h2>
        {children}
        <footer class="stack">
          <ErrorNotice error={error} />
          <div class="row">
            {actions}
            <button type="button" class="end" disabled={busy} onClick={close}>
              {onSubmit ? "Cancel" : "Close"}
            </button>
            {onSubmit && (
              <button
                class={danger ? "primary danger" : "primary"}
                aria-disabled={busy}
                // The first click of a double click may already have failed, after writing a part.
                onClick={(event) => event.detail > 1 && event.preventDefault()}
              >
                {busy ? "Working…" : verb}
              </button>
            )}
          </div>
        </footer>
      </form>
    </dialog>
  );
}

/** A button that asks before it calls `onSubmit`. */
export function ConfirmButton({ children, ...props }: Omit<Props, "onClose">) {
  const [open, setOpen] = useState(false);
  return (
    <>
      <button class="quiet" onClick={() => setOpen(true)}>
        {props.verb}
      </button>
      {open && (
        <Dialog {...props} onClose={() => setOpen(false)}>
          <p>{children}</p>
        </Dialog>
      )}
    </>
  );
}
