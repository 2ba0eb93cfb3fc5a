/** Copies a database tree by tree, through build/tree_copy.c of the pinned library. */
import { assertDefined } from "../base/errors/assert.ts";
import type { Connection } from "./connection.ts";
import { ResultCode, SqliteError } from "./errors.ts";
import { allocate, type Symbols } from "./library.ts";
import { setSwitches } from "./settings.ts";

/** A result code, and the root of a new tree. */
const OUT = new Uint32Array(allocate(8).buffer);

/**
 * `target` must be empty, and `source` in UTF-8 and intact. The target's progress handler can stop the copy.
 * @throws {SqliteError} the target must then be discarded.
 */
export function copyTrees(
  { source, target }: { readonly source: Connection; readonly target: Connection },
  { hasChecksums }: { readonly hasChecksums: boolean },
): void {
  const call = <Name extends keyof Symbols>(name: Name): NonNullable<Symbols[Name]> =>
    assertDefined(target.library.symbols[name] ?? undefined, "copyTrees: not the pinned library");
  const check = (): void => {
    const [code = 0] = OUT;
    target.checkCallbacks();
    if (code !== ResultCode.OK) throw SqliteError.ofCode(target.library, code);
  };
  const [to, from] = [target.pointer, source.pointer];
  source.exec("SAVEPOINT dust_copy");
  const objects = source.query("SELECT rootpage, type, name, tbl_name, sql FROM sqlite_schema");
  call("dust_begin_copy")(to, from, Number(hasChecksums), OUT);
  check();
  // The roots come first, so that they get the numbers that they would have after a VACUUM.
  const roots = new Map<number, number>();
  for (const [root] of objects) {
    if (!(Number(root) > 0)) continue;
    call("dust_copy_root")(to, from, Number(root), OUT);
    check();
    roots.set(Number(root), OUT[1] ?? 0);
  }
  setSwitches(target, { writableSchema: true });
  using insert = target.prepare(
    "INSERT INTO sqlite_schema(rootpage, type, name, tbl_name, sql) VALUES(?, ?, ?, ?, ?)",
  );
  for (const [root = null, ...rest] of objects) {
    insert.all(roots.get(Number(root)) ?? root, ...rest);
  }
  for (const [fromRoot, toRoot] of roots) {
    call("dust_copy_tree")(to, toRoot, from, fromRoot, OUT);
    check();
  }
  using commit = target.prepare("COMMIT");
  call("dust_copy_header")(to, from, OUT);
  check();
  commit.run();
  source.exec("RELEASE dust_copy");
}
