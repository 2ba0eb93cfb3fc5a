/**
 * The SQL policy. Every function, pragma, virtual table module and action of the pinned SQLite
 * build is listed here; a test compares the lists with the build. Unlisted functions and modules
 * come from extensions, which all replicas have (main/writes/extensions.ts). Anything else that is
 * unlisted is denied.
 */
import { Action } from "../../../sqlite/hooks/authorizer.ts";
import { applyRulesOf } from "./apply_rules.ts";

/**
 * How a function may be used:
 *
 *   allow    deterministic and harmless
 *   freeze   made deterministic by an override (shared/determinism/deterministic_functions.ts) or by the
 *            clock of the writer's VFS: randomness, CPU-dependent math, connection counters
 *   local    reveals details of this node or build; allowed only in reads outside the log
 *   refuse   never allowed
 */
export type FunctionRule = "allow" | "freeze" | "local" | "refuse";

/**
 * How a pragma is treated on one kind of connection:
 *
 *   any      allowed with or without a value
 *   get      allowed only without a value
 *   off      like `get`, but a value of "off", which is already in effect, is accepted
 *   same     the value in `HELD_VALUES`, which is already in effect, is accepted
 *   ignore   a value is ignored by SQLite: it would only tune this connection, or Dust implements
 *            the pragma (connection_settings.ts)
 *   set      like `ignore`, but not allowed without a value
 *   skip     ignored entirely, because it acts even without a value
 *   refuse   never allowed
 */
export type PragmaRule = "any" | "get" | "off" | "same" | "ignore" | "set" | "skip" | "refuse";

/** The rules for a pragma in writes and in reads. */
export interface PragmaRules {
  readonly write: PragmaRule;
  readonly read: PragmaRule;
}

const ALLOWED_FUNCTIONS = `-> ->> abs avg bm25 char coalesce concat concat_ws count cume_dist
  dense_rank first_value format geopoly_area geopoly_bbox geopoly_blob geopoly_ccw
  geopoly_contains_point geopoly_debug geopoly_group_bbox geopoly_json geopoly_overlap geopoly_regular
  geopoly_svg geopoly_within geopoly_xform fts5_get_locale fts5_insttoken fts5_locale glob
  group_concat hex highlight if ifnull iif json json_array json_array_insert json_array_length
  json_error_position json_extract json_group_array json_group_object json_insert
  json_object json_patch json_pretty json_quote json_remove json_replace json_set json_type
  json_valid jsonb jsonb_array jsonb_array_insert jsonb_extract jsonb_group_array
  jsonb_group_object jsonb_insert jsonb_object jsonb_patch jsonb_remove jsonb_replace jsonb_set
  lag last_value lead length like likelihood likely lower match matchinfo max min
  nth_value ntile nullif octet_length offsets percent_rank pi printf quote rank round
  row_number rtreecheck rtreedepth rtreenode sign snippet string_agg substr substring subtype sum
  total typeof unhex unicode unistr unistr_quote unlikely upper zeroblob
  instr replace trim ltrim rtrim
  ceil ceiling floor trunc sqrt mod degrees radians`;

/**
 * Date and time functions use the entry's clock, and math functions are overridden. The counters
 * and the random functions are deterministic only in writes.
 */
const DETERMINISTIC_FUNCTIONS =
  `current_date current_time current_timestamp date datetime julianday strftime
  time timediff unixepoch
  acos acosh asin asinh atan atan2 atanh cos cosh exp ln log log10 log2 pow power sin sinh tan tanh
  changes last_insert_rowid total_changes
  random randomblob`;

const LOCAL_FUNCTIONS = `sqlite_compileoption_get sqlite_compileoption_used sqlite_source_id
  sqlite_version fts5_source_id`;

/** FTS3's optimize() writes while it reads, and may fail depending on the connection's history. */
const REFUSED_FUNCTIONS = "fts3_tokenizer fts5 load_extension optimize sqlite_log";

/** Used by ALTER TABLE. SQLite lets nothing else call them and does not list them. */
const ALTER_FUNCTIONS = `sqlite_add_constraint sqlite_drop_column sqlite_drop_constraint sqlite_fail
  sqlite_find_constraint sqlite_rename_column sqlite_rename_quotefix sqlite_rename_table
  sqlite_rename_test`;

/** Functions that the authorizer allows although the build does not list them. */
export const INTERNAL_FUNCTIONS: ReadonlySet<string> = new Set(ALTER_FUNCTIONS.split(/\s+/));

/** Functions by name, except those of sqlite/build/added_sql/, which the library hides or shows. */
export const FUNCTION_RULES: ReadonlyMap<string, FunctionRule> = new Map([
  ...words(ALLOWED_FUNCTIONS, "allow" as const),
  ...words(DETERMINISTIC_FUNCTIONS, "freeze" as const),
  ...words(LOCAL_FUNCTIONS, "local" as const),
  ...words(REFUSED_FUNCTIONS, "refuse" as const),
]);

/** Report on the schema and the content, and so are the same on every replica. */
const SCHEMA_PRAGMAS = `collation_list foreign_key_check foreign_key_list index_info index_list
  index_xinfo integrity_check quick_check table_info table_xinfo application_id user_version`;

/**
 * May report 0 columns for a view or virtual table that this connection has not used yet. From apply
 * version 2 on it is allowed in writes, where the schema is reloaded first.
 */
export const TABLE_LIST_PRAGMA = "table_list";

/** The same on every replica, and read-only. */
const FIXED_PRAGMAS = "auto_vacuum encoding journal_mode";

/** Replicated settings, implemented by the writer. */
const SETTING_PRAGMAS = "foreign_keys defer_foreign_keys";

/** Report on this node. Allowed in reads only, and read-only. */
const LOCAL_PRAGMAS = `compile_options data_version database_list freelist_count function_list
  module_list page_count pragma_list query_only schema_version synchronous wal_autocheckpoint`;

/** Only tune the connection. rqlite's users send them, and no result depends on them. */
const TUNING_PRAGMAS = `automatic_index busy_timeout cache_size cache_spill
  cell_size_check checkpoint_fullfsync default_cache_size fullfsync hard_heap_limit
  journal_size_limit locking_mode mmap_size page_size read_uncommitted secure_delete soft_heap_limit
  temp_store threads`;

/** Affects ANALYZE. In a write, the writer applies it for the rest of the entry. */
const ANALYSIS_PRAGMAS = "analysis_limit";

/**
 * Maintenance that needs no value. `optimize` gathers statistics based on the connection's history.
 */
const MAINTENANCE_PRAGMAS = "incremental_vacuum optimize shrink_memory";

/**
 * Would change the behavior of later writes by any client. Clients and scripts set them to off,
 * which is already in effect.
 */
const WRITING_PRAGMAS = `count_changes ignore_check_constraints legacy_alter_table
  recursive_triggers`;

/** The maximum file size, which the node controls. */
const SIZE_PRAGMAS = "max_page_count";

/** Would change the meaning of the schema, or of later statements by any client. */
const REFUSED_PRAGMAS = `case_sensitive_like empty_result_callbacks full_column_names
  reverse_unordered_selects short_column_names temp_store_directory trusted_schema wal_checkpoint
  writable_schema`;

/** Every pragma by name, as of apply version 1. */
export const PRAGMA_RULES: ReadonlyMap<string, PragmaRules> = new Map<string, PragmaRules>([
  ...words(SCHEMA_PRAGMAS, { write: "any", read: "any" } as const),
  ...words(FIXED_PRAGMAS, { write: "get", read: "get" } as const),
  ...words(SETTING_PRAGMAS, { write: "any", read: "ignore" } as const),
  ...words(LOCAL_PRAGMAS, { write: "refuse", read: "get" } as const),
  ...words(TUNING_PRAGMAS, { write: "ignore", read: "ignore" } as const),
  ...words(ANALYSIS_PRAGMAS, { write: "ignore", read: "ignore" } as const),
  ...words(TABLE_LIST_PRAGMA, { write: "refuse", read: "any" } as const),
  ...words(MAINTENANCE_PRAGMAS, { write: "skip", read: "skip" } as const),
  ...words(WRITING_PRAGMAS, { write: "off", read: "ignore" } as const),
  ...words(SIZE_PRAGMAS, { write: "refuse", read: "ignore" } as const),
  ...words(REFUSED_PRAGMAS, { write: "refuse", read: "refuse" } as const),
]);

/** The pragmas whose rules differ from apply version 2 on. Reads always follow these. */
export const PRAGMA_RULES_2: ReadonlyMap<string, PragmaRules> = new Map<string, PragmaRules>([
  ...words(
    "ignore_check_constraints legacy_alter_table recursive_triggers journal_mode query_only",
    { write: "ignore", read: "ignore" } as const,
  ),
  // Durability comes from the Raft log, so no value changes anything for the client.
  ...words("synchronous wal_autocheckpoint", { write: "set", read: "ignore" } as const),
  ...words(TABLE_LIST_PRAGMA, { write: "any", read: "any" } as const),
  ...words("wal_checkpoint", { write: "skip", read: "skip" } as const),
  ...words(
    `auto_vacuum case_sensitive_like empty_result_callbacks encoding full_column_names
    reverse_unordered_selects short_column_names trusted_schema writable_schema`,
    { write: "same", read: "same" } as const,
  ),
]);

/** From apply version 5 on, it takes effect when it runs, and not when it is explained or described. */
const PRAGMA_RULES_5: ReadonlyMap<string, PragmaRules> = new Map<string, PragmaRules>(
  words("defer_foreign_keys", { write: "ignore", read: "ignore" } as const),
);

/** The first two would promise what Dust does not do. */
const PRAGMA_RULES_8: ReadonlyMap<string, PragmaRules> = new Map<string, PragmaRules>([
  ...words("secure_delete", { write: "same", read: "same" } as const),
  ...words(SIZE_PRAGMAS, { write: "refuse", read: "get" } as const),
  ...words("case_sensitive_like", { write: "ignore", read: "ignore" } as const),
]);

/** For the rule `same`. A pragma that is not listed is off. */
export const HELD_VALUES: ReadonlyMap<string, RegExp> = new Map([
  ["auto_vacuum", /^(?:0|none)$/i],
  ["encoding", /^utf-?8$/i],
  ["short_column_names", /^(?:1|on|yes|true)$/i],
]);

/** Dust's own pragma, unknown to SQLite: drops all user objects (writer/entries/empty_database.ts). */
export const EMPTYING_PRAGMA = "dust_empty";

/** Dust's own pragma: sets whether requests without a connection begin with foreign keys on. */
export const DEFAULT_KEYS_PRAGMA = "default_foreign_keys";

/** Modules of virtual tables that a client may create. */
export const ALLOWED_MODULES: ReadonlySet<string> = new Set(
  "fts3 fts3tokenize fts4 fts4aux fts5 fts5vocab geopoly rtree rtree_i32".split(" "),
);

/**
 * Eponymous virtual tables that are allowed in reads only. Other pragma tables follow the rule of
 * their pragma.
 */
export const LOCAL_MODULES: ReadonlySet<string> = new Set([
  "dbstat",
  "pragma_function_list",
  "pragma_module_list",
  "pragma_pragma_list",
]);

/**
 * `allow` permits an action on all but system tables. `check` depends on the table, function or
 * pragma involved (sql_authorizer.ts). `refuse` denies it.
 */
export type ActionRule = "allow" | "check" | "refuse";

/**
 * Every authorizer action. Together they cover all kinds of statements. Those for temporary objects
 * are allowed with `ApplyRules.hasTemporaryObjects`.
 */
export const ACTION_RULES = {
  CREATE_INDEX: "allow",
  CREATE_TABLE: "allow",
  CREATE_TEMP_INDEX: "refuse",
  CREATE_TEMP_TABLE: "refuse",
  CREATE_TEMP_TRIGGER: "refuse",
  CREATE_TEMP_VIEW: "refuse",
  CREATE_TRIGGER: "allow",
  CREATE_VIEW: "allow",
  DELETE: "check",
  DROP_INDEX: "allow",
  DROP_TABLE: "allow",
  DROP_TEMP_INDEX: "refuse",
  DROP_TEMP_TABLE: "refuse",
  DROP_TEMP_TRIGGER: "refuse",
  DROP_TEMP_VIEW: "refuse",
  DROP_TRIGGER: "allow",
  DROP_VIEW: "allow",
  INSERT: "check",
  PRAGMA: "check",
  READ: "check",
  SELECT: "allow",
  TRANSACTION: "check",
  UPDATE: "check",
  ATTACH: "refuse",
  DETACH: "refuse",
  ALTER_TABLE: "allow",
  REINDEX: "allow",
  ANALYZE: "allow",
  CREATE_VTABLE: "check",
  DROP_VTABLE: "allow",
  FUNCTION: "check",
  SAVEPOINT: "check",
  RECURSIVE: "allow",
} as const satisfies Readonly<Record<keyof typeof Action, ActionRule>>;

const RULES_BY_ACTION: ReadonlyMap<number, ActionRule> = new Map(
  Object.entries(Action).map(([name, action]) => [
    action,
    ACTION_RULES[name as keyof typeof Action],
  ]),
);

/** Looks up an action by its code. Actions added by a newer SQLite are denied. */
export function actionRule(action: number): ActionRule {
  return RULES_BY_ACTION.get(action) ?? "refuse";
}

/** The rule for a function; undefined for one that the pinned build does not have. */
export function functionRule(name: string): FunctionRule | undefined {
  const known = name.toLowerCase();
  if (INTERNAL_FUNCTIONS.has(known)) return "allow";
  return FUNCTION_RULES.get(known);
}

/** Unknown pragmas are ignored in reads, as in SQLite, and denied in writes. */
export function pragmaRules(name: string, applyVersion: number): PragmaRules {
  const known = name.toLowerCase();
  const { hasSwitches, defersKeysWhenRun, hasRequestKeys, refusesIgnoredPragmas } = applyRulesOf(
    applyVersion,
  );
  if (hasRequestKeys && known === DEFAULT_KEYS_PRAGMA) return { write: "set", read: "refuse" };
  return (refusesIgnoredPragmas && PRAGMA_RULES_8.get(known)) ??
    (defersKeysWhenRun && PRAGMA_RULES_5.get(known)) ??
    (hasSwitches ? PRAGMA_RULES_2.get(known) : undefined) ??
    PRAGMA_RULES.get(known) ?? { write: "refuse", read: "skip" };
}

function words<T>(list: string, rule: T): [string, T][] {
  return list.trim().split(/\s+/).map((word) => [word, rule]);
}
