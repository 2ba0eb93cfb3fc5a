/** What the named databases add to a consistency check (V1), on a digest thread. */
import { entryChainText } from "../../base/entry_chain.ts";
import type { CheckRange, RowCursor } from "../../command/check_plan.ts";
import type { CutJob, CutWork, PinnedFile } from "../cut/cut_reader.ts";
import { DamagedFile, requireDamage } from "../file_damage.ts";
import { DIGEST_SLICE_BYTES } from "../limits.ts";
import { combineDigests, type Digest } from "./combined_digest.ts";
import { digestRange } from "./range_digest.ts";
import { digestState } from "./state_digest.ts";

/** Digests the databases that follow the default one in a range, for as long as `leftBytes` last. */
export function* digestNamedRange(
  files: readonly PinnedFile[],
  range: CheckRange,
  { leftBytes, nextId }: { leftBytes: number; readonly nextId: number | undefined },
): Generator<void, Digest, void> {
  const parts: Digest[] = [];
  const endAt = (
    database: number | undefined,
    cursor: RowCursor = { table: "", after: [] },
  ): Digest => (
    { ...combineDigests(parts), next: database === undefined ? undefined : { ...cursor, database } }
  );
  const cursor = range.kind === "next" && range.from?.table !== "" ? range.from : undefined;
  for (const file of files) {
    if (range.kind === "next" && leftBytes <= 0) return endAt(file.id);
    const digest = yield* digestFile(
      file,
      range.kind === "next"
        ? {
          kind: "next",
          from: cursor?.database === file.id ? cursor : undefined,
          sizeBytes: leftBytes,
        }
        : { kind: "recent", sizeBytes: range.sizeBytes / files.length },
    );
    parts.push(partOf(file, digest.content));
    if (digest.next !== undefined) return endAt(file.id, digest.next);
    leftBytes = digest.leftBytes ?? 0;
  }
  return endAt(nextId);
}

function* digestFile(
  { connection, path }: PinnedFile,
  range: CheckRange,
): ReturnType<typeof digestRange> {
  try {
    return yield* digestRange(connection, range);
  } catch (error) {
    throw new DamagedFile(path, requireDamage(error));
  }
}

/** All rows of all named databases. */
export const WHOLE_DIGEST: CutWork<CutJob, Digest, Digest> = {
  *read(file): Generator<void, Digest, void> {
    return partOf(file, yield* digestState(file.connection, { sliceBytes: DIGEST_SLICE_BYTES }));
  },
  finish: (parts, { files }) => combineDigests(files.flatMap(({ id }) => parts.get(id) ?? [])),
};

function partOf({ id, record }: PinnedFile, content: string): Digest {
  return { content: `${id} ${content}`, resultChain: entryChainText(record.resultChain) };
}
