/** What the main thread asks of a cut that copies databases (exported_cut.ts), and what it gets. */
import type { NamedDatabase } from "../../node/ports/named_databases.ts";
import type { SkipPoint } from "../../node/ports/snapshots.ts";
import type { CatalogRecord } from "./catalog.ts";

/** The name of the default database's copy. */
export const DEFAULT_FILE = "default.sqlite";

export interface CutChoice {
  /** Whether a database need not be copied. */
  readonly omits?: (database: NamedDatabase) => boolean;
  /** Called once later writes can no longer get into the copies. */
  readonly onCut?: () => void;
}

export interface CutTarget extends CutChoice {
  /**
   *   transfer   an archive at `path`
   *   backup     the same after a check of each file; with `compress`, at `path.gz`
   *   base       each file checked and gzipped, in `folder`
   */
  readonly purpose: "transfer" | "backup" | "base";
  readonly compress?: boolean;
  /** The caller deletes both. */
  readonly path: string;
  readonly folder: string;
}

export interface ExportedCut {
  readonly catalog: CatalogRecord;
  /** Those that were copied. */
  readonly databases: readonly NamedDatabase[];
  /** The databases that are damaged or missing on this node. The catalog still lists them. */
  readonly unavailable: readonly NamedDatabase[];
  readonly skipPoints: readonly SkipPoint[];
}
