/**
 * The hazards of replicating SQL statements (S1 to S33) and the tests that cover each. A row says
 * what could differ between replicas and how Dust prevents it. determinism_test.ts checks that
 * every hazard is listed and that every cited test exists. The divergence fuzzer (tests/harnesses/diverge)
 * can also exercise every hazard.
 */

export interface Hazard {
  /** What could differ, and what Dust does about it. */
  readonly what: string;
  /** Full test names. */
  readonly tests: readonly string[];
}

const REFUSED =
  "SQL that reaches outside the file, the node or the session is denied (S7, S22 to S28)";
const TWINS = "Two processes that share only the log reach the same state";

/** The hazards, keyed by id. */
export const HAZARDS: Readonly<Record<string, Hazard>> = {
  S1: {
    what: "random() and randomblob(): derived from the entry's seed, in any context, row by row",
    tests: [
      "Randomness comes from the entry's seed in every context (S1, S3)",
      "random() and randomblob() work in DEFAULT, CHECK, triggers and views (Q4)",
      TWINS,
    ],
  },
  S2: {
    what: "The current time in any form: one time per entry, from the clock of the writer's VFS",
    tests: [
      "The time is fixed within an entry, in every function and context (S2, S3, Q9)",
      "ClockVfs gives its time to every spelling of now",
      TWINS,
    ],
  },
  S3: {
    what:
      "Both in DEFAULT, triggers, views, CHECK, upsert, RETURNING: made deterministic inside SQLite",
    tests: [
      "The time is fixed within an entry, in every function and context (S2, S3, Q9)",
      "ClockVfs gives its time to DEFAULT, CHECK, trigger, view and upsert",
      "random() and randomblob() work in DEFAULT, CHECK, triggers and views (Q4)",
    ],
  },
  S4: {
    what: "Generated columns and expression indexes: SQLite's own restrictions still apply",
    tests: ["Local time has no zone of its own, and generated columns cannot use the clock (S4)"],
  },
  S5: {
    what: "localtime and utc: every process runs in UTC",
    tests: [TWINS],
  },
  S6: {
    what: "Connection counters: reset for each entry",
    tests: [
      "changes() and total_changes() reset with each entry, and only the last rowid is kept (Q6, S6)",
    ],
  },
  S7: {
    what: "Temporary objects: dropped when their entry ends; refused in apply version 1",
    tests: [
      "Temporary objects leave nothing for the next entry, wherever the batch ends (Q6, S7)",
      REFUSED,
    ],
  },
  S8: {
    what: "A client's BEGIN, COMMIT, SAVEPOINT: savepoints within the entry, closed at its end",
    tests: [
      "A client's transaction is a transaction within its entry, with SQLite's errors (A2)",
    ],
  },
  S9: {
    what: "Statements that roll back the whole transaction: the rest of the batch is rerun",
    tests: [
      "A statement that rolls back ends the client's transaction, as in SQLite (A4c)",
      "FileWriter.apply() gives the same state regardless of batching and restarts",
    ],
  },
  S10: {
    what: "Strings with several statements: all statements run",
    tests: ["A multi-statement string runs all statements and returns the last result"],
  },
  S11: {
    what: "NUL: refused in SQL, kept in text",
    tests: [
      "SqlText refuses NUL, after which SQLite would ignore the rest",
      "bindText() and columnText() keep NUL, emoji, BOM and the empty string",
    ],
  },
  S12: {
    what: "Text that is not UTF-8: kept as bytes, shown as U+FFFD",
    tests: [
      "bindTextBytes() and columnBytes() keep bytes that are not UTF-8",
      "JsonWriter.columnText() turns invalid UTF-8 into U+FFFD and keeps NUL",
    ],
  },
  S13: {
    what: "64-bit integers: exact in parameters and results",
    tests: [
      "bindInteger() and columnInteger() are exact over all 64 bits",
      "writeRows() writes numbers exactly, including 64-bit integers (fault S13)",
    ],
  },
  S14: {
    what: "1 versus 1.0: the entry carries the type, and apply infers nothing",
    tests: ["Values bind according to their types and rqlite's API"],
  },
  S15: {
    what: "Overflow, infinities, -0.0: one result and one representation",
    tests: [
      "JsonWriter.real() writes shortest forms, and infinities as valid JSON",
      "infinity, which JSON lacks, is refused as a parameter but is a valid result of arithmetic",
      TWINS,
    ],
  },
  S16: {
    what: "Different SQLite versions: one pinned build, compared by its hash",
    tests: ["A build with another patch is not the pinned one (Q16)"],
  },
  S17: {
    what: "CPU-dependent math functions: replaced by V8's software implementations",
    tests: [
      "installDeterministicMath() returns V8's values on any CPU",
      "Math functions do not depend on CPU features (Q2)",
    ],
  },
  S18: {
    what:
      "Rows chosen by the planner: statistics change only through the log, and are then reloaded",
    tests: [
      "Triggers do not write statistics; ANALYZE and DROP do (A6)",
      "Statistics that were rolled back leave no trace in later plans (Q5)",
      "Statistics of an aborted entry leave no trace in later plans (Q5, A4)",
      "Pragmas that only tune a connection are accepted and ignored (S24)",
    ],
  },
  S19: {
    what: "VACUUM renumbers rows: it runs as its own entry, and copies keep every rowid",
    tests: [
      "VACUUM runs only when it is alone in its entry (A2)",
      "A copy of the database preserves implicit rowids (S19)",
    ],
  },
  S20: {
    what: "After the largest rowid SQLite would pick a random one: the pinned build returns ERROR",
    tests: ["Rowid exhaustion is a result in the patched build, not a full disk (Q1, S20)"],
  },
  S21: {
    what: "AUTOINCREMENT and edits of sqlite_sequence: ordinary replicated state",
    tests: [
      "sqlite_sequence is replicated state: edits apply on every replica and in every copy (S21)",
    ],
  },
  S22: { what: "ATTACH and DETACH: refused", tests: [REFUSED] },
  S23: {
    what: "VACUUM INTO: refused",
    tests: [REFUSED, "VACUUM runs only when it is alone in its entry (A2)"],
  },
  S24: {
    what: "Pragmas: an allowlist covers every pragma in the build; tuning pragmas are ignored",
    tests: [
      "PRAGMA_RULES names every pragma of the build, and no other",
      "Pragmas that only tune a connection are accepted and ignored (S24)",
      REFUSED,
    ],
  },
  S25: {
    what: "Node flags that change SQL semantics: replicated, and the database's setting wins",
    tests: [
      "PRAGMA foreign_keys is a replicated setting, and has no effect in a transaction",
      "A node restarted with different flags keeps the database's settings (S25)",
    ],
  },
  S26: {
    what: "Extensions: never loaded by SQL",
    tests: [
      REFUSED,
      "load_extension() stays off in SQL",
    ],
  },
  S27: {
    what: "Information about the node, build and file layout: available only in reads",
    tests: [
      "Reads may see node-local information but cannot leave connection state behind",
      "Functions that reveal node-local details raise an error, even in a DEFAULT (Q3)",
      "Every module of the build is either allowed or node-local",
      "A table's root page cannot be stored (S27)",
    ],
  },
  S28: {
    what: "Schema writes: defensive mode stays on, and Dust's internal tables are inaccessible",
    tests: [REFUSED, "System tables cannot be read, changed, referenced or imitated (Q7)"],
  },
  S29: {
    what: "Machine-local failures: never a result",
    tests: [
      "A full disk is not a result: nothing is applied, and the same entries succeed later (A3, S29)",
      "classifyError() classifies by the extended code (A3)",
    ],
  },
  S30: {
    what: "Limits: fixed for each apply version, or replicated",
    tests: [
      "setLimits() bounds values, SQL, columns, parameters, depth and attached databases",
      "A write whose returned rows exceed the limit fails (A3)",
      "No replicated limit, policy rule or overridden function changes without a new apply version (F3, S30)",
    ],
  },
  S31: {
    what: "FTS5, R-Tree and their shadow tables: flushed by the entry that wrote them",
    tests: [
      "Rows that FTS buffers are flushed by their own entry, not by a later one (A1)",
      "FileWriter.apply() gives the same state regardless of batching and restarts",
      TWINS,
    ],
  },
  S32: {
    what: "External databases: validated before use",
    tests: [
      "checkDatabase() rejects corruption, reserved names and forbidden modules (S32)",
      "checkDatabase() rejects a corrupt header (S32)",
    ],
  },
  S33: {
    what: "Sessions and changesets miss rows without a key: Dust does not use them",
    tests: ["Dust does not use SQLite's session extension (S33)"],
  },
};
