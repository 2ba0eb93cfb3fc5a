/** Small pieces of text that all pages use. */
import type { VNode } from "preact";

export function ErrorText({ text }: { readonly text: string | undefined }): VNode | null {
  return text === undefined ? null : <p class="notice bad" role="alert">{text}</p>;
}

export function Needs({ permission }: { readonly permission: string }): VNode {
  return (
    <p class="notice">
      This needs the permission <code>{permission}</code>, which your user does not have.
    </p>
  );
}

/** Such as "1 row" or "1,200 rows". */
export function counted(count: number, noun: string, plural = `${noun}s`): string {
  return `${countText(count)} ${count === 1 ? noun : plural}`;
}

export function countText(count: number): string {
  return count.toLocaleString("en");
}

export function durationText(seconds: number): string {
  const [amount, unit] = seconds < 1 ? [seconds * 1000, "ms"] : [seconds, "s"];
  return `${amount.toLocaleString("en", { maximumSignificantDigits: 3 })} ${unit}`;
}
