/**
 * The digest of a list of files for the consistency check (V1), on a digest thread. Nodes of different
 * releases compare it, so the shares of a range and the way that the parts combine must not change.
 */
import { entryChainText } from "../../../base/checksums/entry_chain.ts";
import type { CheckRange, RowCursor } from "../../../command/check_plan.ts";
import { DEFAULT_DATABASE } from "../../../command/database_id.ts";
import type { CutJob, CutWork, PinnedFile } from "../cut/cut_reader.ts";
import type { FileDamage } from "../../shared/files/file_damage.ts";
import { visitInSlices } from "../cut/file_visits.ts";
import { DIGEST_SLICE_BYTES } from "../../shared/limits.ts";
import { combineDigests, type Digest } from "../../shared/combined_digest.ts";
import { digestRange, type RangeDigest } from "./range_digest.ts";
import { digestState } from "./state_digest.ts";

export interface DigestedFile extends Pick<PinnedFile, "id" | "path" | "connection"> {
  readonly resultChain: string;
}

export function digestedFile({ id, path, connection, record }: PinnedFile): DigestedFile {
  return { id, path, connection, resultChain: entryChainText(record.resultChain) };
}

/**
 * Digests the files in the order of their ids, as far as the range reaches; without a range, all rows.
 * `nextId` is the database after the last file.
 */
export function* digestFiles(
  files: readonly DigestedFile[],
  { range, nextId }: {
    readonly range: CheckRange | undefined;
    readonly nextId: number | undefined;
  },
  onDamage: (damage: FileDamage) => void,
): Generator<void, Digest, void> {
  const namedCount = files.filter(({ id }) => id !== DEFAULT_DATABASE).length;
  const parts: Digest[] = [];
  let leftBytes = range?.sizeBytes ?? 0;
  let next: RowCursor | undefined;
  yield* visitInSlices(files, onDamage, function* (file): Generator<void, void, void> {
    const isNamed = file.id !== DEFAULT_DATABASE;
    if (isNamed && range?.kind === "next" && leftBytes <= 0) next ??= startOf(file.id);
    if (next !== undefined) return;
    const share = isNamed ? range && shareOf(range, file.id, { leftBytes, namedCount }) : range;
    const digest = yield* digestFile(file, share);
    parts.push(digest);
    next = digest.next && { ...digest.next, ...isNamed && { database: file.id } };
    leftBytes = digest.leftBytes ?? 0;
  });
  if (nextId !== undefined) next ??= startOf(nextId);
  if (namedCount === files.length) return { ...combineDigests(parts), next };
  const [own, ...others] = parts as [Digest, ...Digest[]];
  const isAlone = namedCount === 0 || own.next !== undefined;
  const { content, resultChain } = isAlone ? own : combineDigests([own, combineDigests(others)]);
  return { content, resultChain, ...next && { next } };
}

/** All rows of the files of a cut. */
export const WHOLE_DIGEST: CutWork<CutJob, Digest, Digest> = {
  read: (file) => digestFile(digestedFile(file), undefined),
  finish: (parts, { files }) => combineDigests(files.flatMap(({ id }) => parts.get(id) ?? [])),
};

function* digestFile(
  { id, connection, resultChain }: DigestedFile,
  range: CheckRange | undefined,
): Generator<void, Digest & RangeDigest, void> {
  const { content, ...end } = range === undefined
    ? { content: yield* digestState(connection, { sliceBytes: DIGEST_SLICE_BYTES }) }
    : yield* digestRange(connection, range);
  return { ...end, resultChain, content: id === DEFAULT_DATABASE ? content : `${id} ${content}` };
}

/** The part of a range for one named database. */
function shareOf(
  range: CheckRange,
  id: number,
  { leftBytes, namedCount }: { readonly leftBytes: number; readonly namedCount: number },
): CheckRange {
  if (range.kind === "recent") return { kind: "recent", sizeBytes: range.sizeBytes / namedCount };
  const from = range.from?.database === id && range.from.table !== "" ? range.from : undefined;
  return { kind: "next", from, sizeBytes: leftBytes };
}

function startOf(database: number): RowCursor {
  return { table: "", after: [], database };
}
