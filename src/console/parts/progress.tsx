/** A long action with a progress bar and an outcome. */
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { messageOf } from "../../base/errors/errors.ts";
import { ErrorText } from "./notices.tsx";

/** `share` is from 0 to 1, or undefined if unknown. */
export type Report = (text: string, share?: number) => void;

type State =
  | { readonly kind: "running"; readonly text: string; readonly share?: number | undefined }
  | { readonly kind: "done" | "failed"; readonly text: string };

export interface Job {
  readonly isRunning: boolean;
  /** `work` returns the text to show afterward. */
  readonly start: (work: (report: Report) => Promise<string>) => void;
  readonly view: VNode | null;
}

export function useJob(): Job {
  const [state, setState] = useState<State>();
  const start: Job["start"] = (work) => {
    setState({ kind: "running", text: "Starting" });
    work((text, share) => setState({ kind: "running", text, share })).then(
      (text) => setState({ kind: "done", text }),
      (error) => setState({ kind: "failed", text: messageOf(error) }),
    );
  };
  return { isRunning: state?.kind === "running", start, view: viewOf(state) };
}

function viewOf(state: State | undefined): VNode | null {
  if (state === undefined || state.text === "") return null;
  if (state.kind === "failed") return <ErrorText text={state.text} />;
  if (state.kind !== "running") return <p class="notice good" role="status">{state.text}</p>;
  const { text, share } = state;
  return (
    <p class="bar" role="status">
      {share === undefined ? <progress key="unknown" /> : <progress value={share} />} {text}…
    </p>
  );
}
