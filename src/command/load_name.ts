/**
 * The name by which a log entry refers to the file that it loads (S6): `TERM-ID`. Only the leader
 * of that term proposes the entry, so the file is useless once a later term has been applied.
 */

const NAME = /^(\d{1,15})-([0-9a-f]{32})$/;

export function stagedName(term: number, uploadId: string): string {
  return `${term}-${uploadId}`;
}

/** Undefined if `name` is malformed. A well-formed one is safe to use as a file name. */
export function parseStagedName(
  name: string,
): { readonly term: number; readonly uploadId: string } | undefined {
  const [, term, uploadId] = NAME.exec(name) ?? [];
  return uploadId === undefined ? undefined : { term: Number(term), uploadId };
}
