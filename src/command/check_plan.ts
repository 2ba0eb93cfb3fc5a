/**
 * What one consistency check (V1) covers, and what the checks before it have verified. It is the
 * content of a `compare` entry, as JSON, so that any member can continue as the next leader.
 */

/** A range covers at most this many named databases. All members must use the same number. */
export const CHECKED_DATABASES_MAX = 32;

/** A place in the order of databases by id, of their tables by name, and of their rows by key. */
export interface RowCursor {
  /** Absent for the default database. */
  readonly database?: number;
  readonly table: string;
  /** The key of the last row before it, as SQL literals; empty at the table's start. */
  readonly after: readonly string[];
}

/** Either kind ends after about `sizeBytes` of values, at the same row on equal replicas. */
export type CheckRange =
  /** Without a cursor, from the start. */
  | { readonly kind: "next"; readonly from?: RowCursor | undefined; readonly sizeBytes: number }
  /** The rows with the highest keys in these tables, named in lower case, or else in all. */
  | {
    readonly kind: "recent";
    readonly tables?: readonly string[] | undefined;
    /** Named databases, all of whose tables count too. */
    readonly databases?: readonly number[];
    readonly sizeBytes: number;
  };

/** A series of checks that together cover the database. Times are replicated times (T1). */
export interface CheckPass {
  readonly beganMs: number;
  /** The index of its first check. Releases before 0.7.0 leave it out. */
  readonly beganIndex?: number | undefined;
  /** Where it continues. */
  readonly next: RowCursor;
  /** The members that have agreed with the majority on each range so far. */
  readonly members: readonly number[];
}

export interface CheckPlan {
  /** Absent for all rows of all databases. */
  readonly range?: CheckRange | undefined;
  /** The named databases that are damaged on the leader (V3). Needs feature level 6. */
  readonly omitted?: readonly number[];
  readonly pass?: CheckPass | undefined;
  /** By node id: when the last pass began in which the member agreed throughout. */
  readonly verifiedMs: Readonly<Record<number, number>>;
  /** These members' copies from before `index` count as witnesses (V4). */
  readonly confirmed?: { readonly members: readonly number[]; readonly index: number } | undefined;
}
