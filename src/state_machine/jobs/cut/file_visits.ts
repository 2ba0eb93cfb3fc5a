/** The loop over the files of a running node, for scans, digests and cuts. */
import { DEFAULT_DATABASE } from "../../../command/database_id.ts";
import type { DatabaseFile } from "../../shared/files/catalog_paths.ts";
import { type FileDamage, requireDamage } from "../../shared/files/file_damage.ts";

/**
 * Visits the files in order. A damaged named database is healed alone (V3), so the loop reports it and
 * goes on. If `visit` is a generator, the loop yields after each of its slices.
 * @throws any error of the default database, which concerns the whole node (V2), and any that is not damage.
 */
export function* visitInSlices<File extends DatabaseFile>(
  files: readonly File[],
  onDamage: (damage: FileDamage) => void,
  visit: (file: File) => Generator<void, void, void> | undefined,
): Generator<void, void, void> {
  for (const file of files) {
    try {
      yield* visit(file) ?? [];
    } catch (error) {
      if (file.id === DEFAULT_DATABASE) throw error;
      onDamage({ id: file.id, path: file.path, cause: requireDamage(error) });
    }
  }
}

/** Like `visitInSlices`, without pauses. */
export function visitFiles(
  files: readonly DatabaseFile[],
  onDamage: (damage: FileDamage) => void,
  visit: (file: DatabaseFile) => void,
): void {
  visitInSlices(files, onDamage, (file) => void visit(file)).next();
}
