/** What the stores of the system tables share with the writer that owns them. */
import type { ApplyRules } from "../shared/determinism/apply_rules.ts";
import type { SqlSession } from "../sql/sql_session.ts";
import type { ReshapedTables } from "./reshaped_tables.ts";
import type { StateRecord } from "./state_record.ts";

export interface StoreContext {
  readonly session: SqlSession;
  readonly reshaped: ReshapedTables;
  /** What the state row will contain when the open transaction commits. */
  readonly record: StateRecord;
  /** The rules of the current entry's apply version (F3). */
  readonly rules: ApplyRules;
}
