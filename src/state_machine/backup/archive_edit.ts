/** Changes the files in an archive of several databases. */
import { joinPath, parentPath } from "../../os/files/file_system.ts";
import { listParts, packArchive, unpackArchive } from "../cut/archive.ts";

/** Unpacks the archive into its folder, calls `edit` for each part, and packs them again in their order. */
export function editArchive(path: string, edit: (name: string, partPath: string) => void): void {
  const [parts, folder] = [listParts(path), parentPath(path)];
  unpackArchive(path, folder);
  for (const { name } of parts) edit(name, joinPath(folder, name));
  const names = parts.map(({ name, database }) => database ? `${database}/${name}` : name);
  packArchive(path, folder, names);
}
