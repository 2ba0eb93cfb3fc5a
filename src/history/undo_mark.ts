/** How a history tells an undo: by its first line, or by its idempotency key if it was a load. */

const MARK = /^(?:-- dust undo |dust-undo-)(\d+)/;

export function undoComment(index: number): string {
  return `-- dust undo ${index}`;
}

export function newUndoKey(index: number): string {
  return `dust-undo-${index}-${crypto.randomUUID()}`;
}

/** The write that the undo with this SQL or key reverses; undefined for any other text. */
export function undoneIndexOf(text: string): number | undefined {
  return Number(MARK.exec(text)?.[1]) || undefined;
}
