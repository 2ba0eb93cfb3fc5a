/** What the writer finds that the operator must know, and that is no part of a result. */
import type { Logger } from "../../base/telemetry/logger.ts";

/** `database` is the name of a named one. */
export type WriterNotice = Finding & { readonly database?: string | undefined };

type Finding =
  /** SQLite's busy timeout has passed. */
  | { readonly kind: "locked"; readonly path: string }
  /** A transaction that had the write lock (F2) gives other results than its client has seen. */
  | { readonly kind: "other_results"; readonly index: number; readonly path: string };

export function logNotice(logger: Logger, { kind, ...fields }: WriterNotice): void {
  switch (kind) {
    case "locked":
      return logger.error("Another program has locked a database's file; all writes wait", fields);
    case "other_results":
      return logger.error(
        "Rolled back a transaction that gives other results here than on the leader, which may have acknowledged it",
        fields,
      );
  }
}
