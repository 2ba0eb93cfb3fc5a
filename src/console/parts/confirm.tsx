/** A modal dialog that asks before an action, and stays open to show its error. */
// deno-lint-ignore-file no-boolean-literal-for-arguments -- hooks take their state as an argument.
import type { ComponentChildren, VNode } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { messageOf } from "../../base/errors/errors.ts";
import { ignoreSecondClick } from "./double_click.ts";
import { ErrorText } from "./notices.tsx";

export function Confirm({ title, verb, action, isReady = true, onClose, children }: {
  readonly title: string;
  /** The label of the button that confirms. */
  readonly verb: string;
  readonly action: () => unknown;
  /** While false, the action cannot be confirmed. */
  readonly isReady?: boolean;
  readonly onClose: () => void;
  readonly children: ComponentChildren;
}): VNode {
  const dialog = useRef<HTMLDialogElement>(null);
  const [isBusy, setBusy] = useState(false);
  const [error, setError] = useState<string>();
  useLayoutEffect(() => {
    dialog.current?.showModal();
    // After the browser's Back button, a dialog on a hidden page would still block all input.
    const close = (): void => dialog.current?.close();
    addEventListener("hashchange", close);
    return () => removeEventListener("hashchange", close);
  }, []);
  const submit = async (event: Event): Promise<void> => {
    event.preventDefault();
    if (isBusy || !isReady) return;
    setBusy(true);
    try {
      await action();
      dialog.current?.close();
    } catch (caught) {
      setError(messageOf(caught));
      setBusy(false);
    }
  };
  return (
    <dialog
      ref={dialog}
      aria-label={title}
      onClose={onClose}
      onCancel={(event) => isBusy && event.preventDefault()}
    >
      <form onSubmit={submit} onClickCapture={ignoreSecondClick}>
        <h2>{title}</h2>
        {children}
        <ErrorText text={error} />
        <div class="bar end">
          <button type="button" disabled={isBusy} onClick={() => dialog.current?.close()}>
            Back
          </button>
          <button type="submit" class="primary" aria-disabled={isBusy || !isReady}>
            {isBusy ? "Working…" : verb}
          </button>
        </div>
      </form>
    </dialog>
  );
}
