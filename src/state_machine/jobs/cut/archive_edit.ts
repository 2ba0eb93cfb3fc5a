/** Changes the files in an archive of several databases. */
import { fileExists } from "../../../base/os/files/deno_plain_file.ts";
import { joinPath, parentPath } from "../../../base/os/files/file_system.ts";
import { listParts, packArchive, unpackArchive } from "./archive.ts";

/** Unpacks the archive into its folder, calls `edit` for each part, and packs those that are left, in their order. */
export function editArchive(path: string, edit: (name: string, partPath: string) => void): void {
  const [parts, folder] = [listParts(path), parentPath(path)];
  unpackArchive(path, folder);
  for (const { name } of parts) edit(name, joinPath(folder, name));
  packArchive(path, folder, parts.filter(({ name }) => fileExists(joinPath(folder, name))));
}
