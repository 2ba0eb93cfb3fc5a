/**
 * Keeps the age of this node's copy across a restart, for local reads (E8). The file is overwritten in
 * place and never synced. That is safe: an earlier record is still true, and a torn one counts as none.
 */
import { isCode } from "../../../base/errors/errors.ts";
import { checkedJson, readCheckedJson } from "../../../base/os/files/checked_json.ts";
import { type File, type FileSystem, joinPath } from "../../../base/os/files/file_system.ts";

export const AGE_FILE_NAME = "age";

/** Every record is padded to this size, so that it replaces the previous one whole. */
const RECORD_BYTES = 160;

/** A copy that has applied `index` has every write that was acknowledged before `wallMs`. */
export interface AgeRecord {
  readonly index: number;
  readonly wallMs: number;
}

export interface AgeStore {
  /** The record at the start; undefined if there was none, or it was damaged or from another cluster. */
  readonly record: AgeRecord | undefined;
  /** Calls must not overlap. On a full disk, the file stays as it is. @throws {FatalError} */
  save(record: AgeRecord): Promise<void>;
  close(): void;
}

/** @throws {FatalError} */
export async function openAgeFile({ fileSystem, directory, clusterId }: {
  readonly fileSystem: FileSystem;
  readonly directory: string;
  readonly clusterId: Uint8Array;
}): Promise<AgeStore> {
  const [path, cluster] = [joinPath(directory, AGE_FILE_NAME), clusterId.toHex()];
  const found = await readCheckedJson(fileSystem, path);
  if (found === "damaged") await fileSystem.remove(path);
  const { index, wallMs, cluster: owner } = typeof found === "object" ? found : {};
  const isValid = owner === cluster && typeof index === "number" && typeof wallMs === "number";
  let file: File | undefined = typeof found === "object"
    ? fileSystem.openSync(path, "write")
    : undefined;
  return {
    record: isValid ? { index, wallMs } : undefined,
    save: async (record) => {
      const text = checkedJson({ cluster, ...record }).padEnd(RECORD_BYTES);
      try {
        file ??= await fileSystem.create(path);
        await file.write(new TextEncoder().encode(text), 0);
      } catch (error) {
        if (!isCode(error, "disk_full")) throw error;
      }
    },
    close: () => file?.close(),
  };
}
