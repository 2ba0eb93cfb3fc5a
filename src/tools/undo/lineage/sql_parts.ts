/** SQL as a tree of its parentheses, for the statements that an undo must understand. */
import { type Token, tokensOf, unquote } from "../../../base/sql_text/tokenizer.ts";

/** A token, or a list in parentheses. */
export interface Part extends Pick<Token, "kind" | "key" | "text"> {
  readonly inner: Part[];
}

export function partsOf(sql: string): readonly Part[] {
  const open: Part[][] = [[]];
  for (const token of tokensOf(sql)) {
    const inner: Part[] = [];
    if (token.key === ")") open.pop();
    else open.at(-1)?.push({ ...token, inner });
    if (token.key === "(") open.push(inner);
  }
  return open[0] ?? [];
}

export function nameIn(part: Part | undefined): string {
  return unquote(part?.text ?? "");
}

export function namesIn(parts: readonly Part[]): readonly string[] {
  return parts.flatMap((part) =>
    part.kind === "word" || part.kind === "quoted_name" ? [nameIn(part)] : namesIn(part.inner)
  );
}

export function withoutSchema(parts: readonly Part[]): readonly Part[] {
  return parts.slice(parts[1]?.key === "." ? 2 : 0);
}

export function splitAtCommas(parts: readonly Part[]): readonly (readonly Part[])[] {
  const lists: Part[][] = [[]];
  for (const part of parts) {
    if (part.key === ",") lists.push([]);
    else lists.at(-1)?.push(part);
  }
  return lists;
}
