/** A field whose text takes effect on Enter, when it loses the focus, or when it is emptied. */
import type { VNode } from "preact";
import { useLayoutEffect, useRef } from "preact/hooks";

export function FilterInput({ text, onApply, isSearch, ...attributes }: {
  /** The text that is in effect. */
  readonly text: string;
  readonly onApply: (text: string) => void;
  /** Whether it searches all columns. */
  readonly isSearch?: boolean;
  readonly "aria-label": string;
  readonly placeholder: string;
  readonly title?: string;
}): VNode {
  const input = useRef<HTMLInputElement>(null);
  // Not a `value` attribute: each render would then overwrite what the user is typing.
  useLayoutEffect(() => {
    if (input.current !== null) input.current.value = text;
  }, [text]);
  return (
    <input
      {...attributes}
      {...isSearch ? { type: "search" } : { type: "text" }}
      ref={input}
      autocapitalize="off"
      spellcheck={false}
      onChange={({ currentTarget }) => onApply(currentTarget.value)}
      onInput={({ currentTarget }) => currentTarget.value === "" && onApply("")}
    />
  );
}
