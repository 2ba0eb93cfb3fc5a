/**
 * The rules by which an entry is applied, for each apply version (F3). The leader writes the
 * version into the entry, and every later build applies that entry by the same rules.
 *
 * The rules of a released version never change. To change a limit, the SQL policy or the text of a
 * result, add a field here, give it its old value in the existing versions, and add a version and a
 * feature level (command/feature_level.ts). apply_rules_test.ts fails if a limit or the policy
 * changes in any other way.
 */
import { assertDefined } from "../../../base/errors/assert.ts";

/**
 * When a write is long (A4). Past a `decision` threshold, a replica does not commit it without a
 * decision in the log. The `abort` thresholds are so much higher that, once one replica is past
 * them, no other can have stayed below the `decision` thresholds.
 */
export interface LongWriteThresholds {
  /** `ms` is elapsed time, which is never less than CPU time. */
  readonly decision: { readonly steps: number; readonly ms: number };
  /** CPU time does not advance while the process is suspended or waits for the disk. */
  readonly abort: { readonly steps: number; readonly cpuMs: number };
}

export interface ApplyRules {
  readonly version: number;
  /** Whether pragmas such as `recursive_triggers` can be turned on (sql/connection_settings.ts). */
  readonly hasSwitches: boolean;
  /** Whether a write may create temporary objects, which end with its entry. */
  readonly hasTemporaryObjects?: true;
  /** Whether libSQL's `ALTER TABLE ... ALTER COLUMN` exists. */
  readonly hasAlterColumn?: true;
  /**
   * The value of `sqlite_version()` in writes; without one, it is denied. Replicas may run different
   * builds, so it is that of the first build with this apply version.
   */
  readonly sqliteVersion?: string;
  /** Whether `PRAGMA defer_foreign_keys` takes effect only when it runs, and not when it is compiled. */
  readonly defersKeysWhenRun?: true;
  /** Whether the functions and tables of sqlite/build/added_sql/ exist. */
  readonly hasAddedSql?: true;
  /** Whether requests without a connection share one `last_insert_rowid()`, as in rqlite. */
  readonly sharesRowid?: boolean;
  /** Whether a loaded script can defer its foreign keys to its end (writer/entries/script_keys.ts). */
  readonly defersScriptKeys?: true;
  /** Whether stored change events tell of schema changes and loads (system_tables/cdc_store.ts). */
  readonly marksChangeKinds?: true;
  /** Whether a transaction's digest has the counters of a write with RETURNING, besides its rows. */
  readonly verifiesCounters?: true;
  /** Whether stored change events tell of a VACUUM, which may renumber rows. */
  readonly marksVacuum?: true;
  /** Whether stored change events name the tables that a change of the schema has reshaped. */
  readonly marksReshapes?: true;
  /** Whether `strict_quotes` resets the cached views (sql/view_cache.ts), and spares VACUUM. */
  readonly isolatesQuotes?: true;
  /** Whether new vector indexes store codes, and take the parameter `search`. */
  readonly hasVectorCodes?: true;
  /** Whether the added SQL has `reverse()`, the variances and the standard deviations. */
  readonly hasLaterFunctions?: true;
  /** Whether Dust's rules for names in double quotes replace SQLite's (sqlite/build/quoted_strings.c). */
  readonly checksQuotes?: true;
  /** Whether `'localtime'` fails if the leader's time zone is not UTC. */
  readonly checksZone?: true;
  /** Whether a parameter without a value fails its statement, instead of being NULL. */
  readonly checksParameters?: true;
  /** Whether `last_insert_rowid()` and `changes()` fail before a request without a connection sets them. */
  readonly checksCounters?: true;
  /** Whether a commit fails while a temporary object has the name of a permanent one. */
  readonly checksTemporaryNames?: true;
  /** Whether an error rolls back the BEGIN block of a request without a connection (entries/request_blocks.ts). */
  readonly rollsBackBlocks?: true;
  /**
   * Whether `PRAGMA foreign_keys` holds for its request alone. `default_foreign_keys` then changes the
   * replicated setting, and a load may create a child table before its parent.
   */
  readonly hasRequestKeys?: true;
  /** Whether pragmas fail whose promise Dust cannot keep, instead of being ignored. */
  readonly refusesIgnoredPragmas?: true;
  /** Whether results have the stored value where rqlite's conversion would lose it. */
  readonly keepsValues?: true;
  /** Whether `PRAGMA case_sensitive_like` can be turned on. */
  readonly hasCaseSensitiveLike?: true;
  /** Whether the error of a denied pragma names it. */
  readonly namesDeniedPragmas?: true;
  /** Whether results that are too large are dropped as a whole, instead of becoming a statement's error. */
  readonly dropsLargeResults?: true;
  /** Whether a result has only the counters of its own SQL string, and none of an earlier one. */
  readonly hasOwnCounters?: true;
  /** Whether a result can have `error` and `error_v2` together. */
  readonly hasBothErrors?: true;
  /** Whether an infinite REAL is a string in the results of rqlite's API, instead of 9.0e+999. */
  readonly namesInfinities?: true;
  /**
   * Whether a request id (X3) with a future time is refused,
   * a key can be looked up with all its positions, and one without a time shares the row of that key (X2).
   */
  readonly checksIds?: true;
  /** Replaces `SQL_LIMITS.parameterCount`. */
  readonly parameterCount?: number;
  /**
   * `timeoutMs` is the client's `db_timeout`, 0 for none. `softLimitSteps` is the replicated
   * setting of that name, which only tests set below `DECISION_STEPS`.
   */
  longWrite(timeoutMs: number, softLimitSteps: number): LongWriteThresholds;
}

/** VM steps, about 20 ms of work. Replicas count slightly differently, for example after a restart. */
const DECISION_STEPS = 1_000_000;
const ABORT_STEPS_FACTOR = 4;

/** For writes with few, slow steps. The abort threshold allows for machines 30 times as fast. */
const DECISION_MS = 100;
const ABORT_CPU_MS = 3_000;

/**
 * Dust 0.1.0 may have applied the entry. It counted at least as many steps as this build, and committed a
 * write without a decision up to the soft limit, or up to 10,000 steps per millisecond of timeout.
 * Under a short timeout it may also have aborted a write that takes only milliseconds here.
 */
const VERSION_1: ApplyRules = {
  version: 1,
  hasSwitches: false,
  longWrite: (timeoutMs, softLimitSteps) => {
    const byTimeout = timeoutMs === 0 ? Infinity : Math.max(timeoutMs * 10_000, DECISION_STEPS);
    return {
      decision: {
        steps: Math.min(softLimitSteps, DECISION_STEPS),
        ms: timeoutMs === 0 ? DECISION_MS : 2,
      },
      abort: { steps: Math.min(softLimitSteps, byTimeout) * ABORT_STEPS_FACTOR, cpuMs: 60_000 },
    };
  },
};

const VERSION_2: ApplyRules = {
  version: 2,
  hasSwitches: true,
  hasTemporaryObjects: true,
  hasAlterColumn: true,
  sqliteVersion: "3.54.1",
  longWrite: (_, softLimitSteps) => {
    const steps = Math.min(softLimitSteps, DECISION_STEPS);
    return {
      decision: { steps, ms: DECISION_MS },
      abort: { steps: steps * ABORT_STEPS_FACTOR, cpuMs: ABORT_CPU_MS },
    };
  },
};

const VERSION_3: ApplyRules = {
  ...VERSION_2,
  version: 3,
  hasAddedSql: true,
  sharesRowid: true,
  defersScriptKeys: true,
  marksChangeKinds: true,
};

const VERSION_4: ApplyRules = {
  ...VERSION_3,
  version: 4,
  verifiesCounters: true,
  marksVacuum: true,
};

const VERSION_5: ApplyRules = {
  ...VERSION_4,
  version: 5,
  isolatesQuotes: true,
  defersKeysWhenRun: true,
};

const VERSION_6: ApplyRules = {
  ...VERSION_5,
  version: 6,
  hasVectorCodes: true,
};

const VERSION_7: ApplyRules = {
  ...VERSION_6,
  version: 7,
  hasLaterFunctions: true,
};

const VERSION_8: ApplyRules = {
  ...VERSION_7,
  version: 8,
  sharesRowid: false,
  checksQuotes: true,
  checksZone: true,
  checksParameters: true,
  checksCounters: true,
  checksTemporaryNames: true,
  rollsBackBlocks: true,
  hasRequestKeys: true,
  refusesIgnoredPragmas: true,
  keepsValues: true,
  marksReshapes: true,
  hasCaseSensitiveLike: true,
  namesDeniedPragmas: true,
  dropsLargeResults: true,
  parameterCount: 250_000,
};

const VERSION_9: ApplyRules = {
  ...VERSION_8,
  version: 9,
  sqliteVersion: "3.55.0",
  hasOwnCounters: true,
  hasBothErrors: true,
  namesInfinities: true,
  checksIds: true,
};

const RULES: readonly ApplyRules[] = [
  VERSION_1,
  VERSION_2,
  VERSION_3,
  VERSION_4,
  VERSION_5,
  VERSION_6,
  VERSION_7,
  VERSION_8,
  VERSION_9,
];

/** `version` must be known to this build, which the command reader checks. */
export function applyRulesOf(version: number): ApplyRules {
  return assertDefined(RULES[version - 1], "applyRulesOf: unknown apply version");
}

/** The rules of entries that have no apply version of their own, and go by the cluster's feature level. */
export interface LevelRules {
  /** Whether a new or vacuumed file gets page checksums (S7). */
  readonly addsChecksums: boolean;
  /** Whether a change event with a future time expires in the order of the log, and so keeps no later ones. */
  readonly expiresFutureEvents: boolean;
  /** Whether a restored file refuses the request ids (X3) from before it. */
  readonly forgetsRestoredIds: boolean;
}

export function levelRulesOf(level: number): LevelRules {
  return {
    addsChecksums: level >= 7,
    expiresFutureEvents: level >= 7,
    forgetsRestoredIds: level >= 9,
  };
}
