/**
 * Rewrites a work file. This makes room for page checksums (S7), and leaves out the
 * remains of deleted rows, which the owner of a fork could otherwise download.
 */
import { renameSync } from "node:fs";
import { quoteName } from "../../../base/names/quote_name.ts";
import type { Connection } from "../../../sqlite/connection.ts";
import { SqliteError } from "../../../sqlite/errors.ts";
import { supportsChecksums } from "../../../sqlite/page_checksums.ts";
import { copyTrees } from "../../../sqlite/tree_copy.ts";
import { rewrittenPath } from "../../channels/prepare_messages.ts";
import type { WorkFile } from "./work_file.ts";

/** Each page is used once. A cache that fits the processor's own halves the time outside the kernel. */
const CACHE_KIB = 512;

/** The file must have passed an integrity check. @throws {OperatingError} `disk_full` or `canceled`. */
export function rewriteFile(
  file: WorkFile,
  options: { readonly hasChecksums: boolean; readonly isFork: boolean },
): void {
  const rewritten = rewrittenPath(file.path);
  file.run(() => {
    using source = file.open();
    if (options.isFork) mergeFullTextIndexes(source);
    // Unlike `copyTrees`, this fails for a schema with a collation or function that Dust lacks.
    if (!supportsChecksums(file.library)) return void source.query("VACUUM INTO ?", rewritten);
    using target = file.open(rewritten);
    target.exec("PRAGMA journal_mode=OFF");
    for (const each of [source, target]) each.exec(`PRAGMA cache_size=-${CACHE_KIB}`);
    copyTrees({ source, target }, options);
  });
  renameSync(rewritten, file.path);
}

/** Such an index has the words of deleted rows until its segments are merged. */
function mergeFullTextIndexes(connection: Connection): void {
  for (
    const [name, sql] of connection.query(
      "SELECT name, sql FROM sqlite_schema WHERE type = 'table' AND rootpage = 0",
    )
  ) {
    if (!/\bUSING\W+fts[345]\b/i.test(String(sql))) continue;
    const table = quoteName(String(name));
    try {
      connection.exec(`INSERT INTO ${table}(${table}) VALUES('optimize')`);
    } catch (error) {
      // Without its tokenizer, no row can have been deleted in this cluster.
      if (!(error instanceof SqliteError && /tokenizer/.test(error.message))) throw error;
    }
  }
}
