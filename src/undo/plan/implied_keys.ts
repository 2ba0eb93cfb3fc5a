/**
 * Many schemas declare no foreign keys. A column such as `user_id` or `userId` beside a table `user` or
 * `users` is taken for one, but only to keep it off another row with that id. It needs no parent.
 */
import { foldName } from "../../base/same_name.ts";
import type { Lineage } from "../lineage/lineage.ts";
import type { ForeignKey } from "./foreign_keys.ts";

export function impliedKeys(
  lineage: Lineage,
  declared: readonly ForeignKey[],
): readonly ForeignKey[] {
  const tables = lineage.tables.filter((table) => lineage.table(table.name) === table);
  const parents = new Map(tables.map((table) => [letters(table.name), table]));
  const known = new Set(
    declared.flatMap(({ child, parts }) =>
      parts.map(({ from }) => lineage.table(child)?.column(from))
    ),
  );
  return tables.flatMap((child) =>
    [...child.last.columns, ...child.lostColumns].flatMap((column) => {
      const [, noun = ""] = /^(.+)id$/.exec(letters(column.name)) ?? [];
      const [parent] = [noun, `${noun}s`, `${noun}es`, noun.replace(/y$/, "ies")].flatMap((name) =>
        parents.get(name) ?? []
      );
      const [id, second] = parent?.last.key ?? [];
      if (noun === "" || !parent || !id || second || id === column || known.has(column)) return [];
      return [{
        child: child.name,
        parent: parent.name,
        parts: [{ from: column.name, to: id.name, collation: undefined }],
      }];
    })
  );
}

function letters(name: string): string {
  return foldName(name).replaceAll("_", "");
}
