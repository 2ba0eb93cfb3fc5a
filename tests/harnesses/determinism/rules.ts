/**
 * The rules for applying entries (A1 to A7) and for SQLite and its binding (Q1 to Q16), each with
 * the tests that fail without it. determinism_test.ts checks that every rule is listed and that
 * every cited test exists.
 */
import type { Hazard } from "./hazards.ts";

const BOUNDARIES = "FileWriter.apply() gives the same state regardless of batching and restarts";

/** The rules, keyed by id. */
export const RULES: Readonly<Record<string, Hazard>> = {
  A1: {
    what: "Batch independence: batch boundaries do not affect the result",
    tests: [
      BOUNDARIES,
      "Deferred foreign keys are checked where SQLite would commit (A1)",
      "hasDeferredForeignKeys() detects violations that would fail COMMIT (A1)",
      "Rows that FTS buffers are flushed by their own entry, not by a later one (A1)",
    ],
  },
  A2: {
    what: "One commit per entry, which includes the applied index",
    tests: [
      "A client's transaction is a transaction within its entry, with SQLite's errors (A2)",
      "VACUUM runs only when it is alone in its entry (A2)",
      "The state row follows the log: chain, configuration, no-ops, last write (S3)",
    ],
  },
  A3: {
    what: "Error classes: the extended result code determines which errors are results",
    tests: [
      "classifyError() classifies by the extended code (A3)",
      "A full disk is not a result: nothing is applied, and the same entries succeed later (A3, S29)",
      "A shadow table that does not match its FTS5 table is CORRUPT_VTAB, a result (A3)",
      "A write whose returned rows exceed the limit fails (A3)",
      "FreeSpaceGuard keeps a ballast file in memory, deletes it once, and recreates it (A3)",
    ],
  },
  A4: {
    what: "Long writes run once, and commit or abort by a decision in the log",
    tests: [
      "A long write runs once, and commits on the decision to run it (A4)",
      "A long write has a batch of its own, and only its start below the threshold is repeated (A4)",
      "A reader does not see a long write before the decision to run it (A4)",
      "An abort stops an endless write; later batches are returned unapplied (A4)",
      "Every apply version keeps a margin between a long write and an abortable one (A4)",
      "Node proposes a decision on a blocked entry, and continues once it is in the log (A4)",
      "An endless write is aborted, and a restart neither hangs on it nor decides again (A4)",
    ],
  },
  A4b: {
    what: "Crash-loop breaker: an entry that hangs or crashes nodes is aborted",
    tests: [
      "An uninterruptible entry is recorded and stops the process; the next start aborts it without running it (A4b)",
      "A poison entry waits for its decision without running, and returns the abort reason (A4b)",
      "CrashRecords narrows a batch to the entry that crashes two processes alone",
      "CrashRecords allows no abort of an entry that was applied before, unless the operator orders it",
    ],
  },
  A4c: {
    what: "Transaction rollback does not affect other entries in the batch",
    tests: [
      "A statement that rolls back ends the client's transaction, as in SQLite (A4c)",
      BOUNDARIES,
    ],
  },
  A5: {
    what: "Strong-read barrier: one barrier is shared by all waiting reads",
    tests: [
      "Node.barrier() is shared by reads that arrive while it is queued, and by no later ones (A5)",
    ],
  },
  A6: {
    what: "Writes to planner statistics take effect immediately, as they would after a restart",
    tests: [
      "Statistics written by a dump take effect immediately, as they do after a restart (A6)",
      "Triggers do not write statistics; ANALYZE and DROP do (A6)",
    ],
  },
  A7: {
    what: "Throttling: a slow database leaves most of the writer's time to the others",
    tests: [
      "WriteThrottle leaves other databases most of the writer's time, and makes them wait for one slow write at most (A7)",
      "a throttled write that gets no turn is refused with its cause, and has no effect (A7)",
      "the only busy database has all its runaway writes run, and none refused (A7)",
    ],
  },
  Q1: {
    what: "The pinned build is patched, and each patch site matches exactly once",
    tests: [
      "applyPatchFile() rejects a source in which a hunk matches nowhere or twice",
      "Rowid exhaustion is a result in the patched build, not a full disk (Q1, S20)",
      "Patch column-names: the sixth equal column has the same name in every database",
      "Patch fts5-locale: a value with a locale is the same bytes on every connection",
      "Patch rowid-end: an INSERT past the largest rowid fails instead of picking a random one",
    ],
  },
  Q2: {
    what: "Math functions do not depend on the CPU",
    tests: [
      "Math functions do not depend on CPU features (Q2)",
      "installDeterministicMath() returns V8's values on any CPU",
    ],
  },
  Q3: {
    what: "Functions are refused by overriding them",
    tests: [
      "Functions that reveal node-local details raise an error, even in a DEFAULT (Q3)",
      "A function that raises an error also does so in a DEFAULT, which the authorizer does not see (Q3)",
    ],
  },
  Q4: {
    what: "random() and randomblob() are registered as innocuous and not as deterministic",
    tests: [
      "random() and randomblob() work in DEFAULT, CHECK, triggers and views (Q4)",
      "A random() that is not innocuous fails in a DEFAULT when the schema is not trusted (Q4)",
    ],
  },
  Q5: {
    what: "The in-memory schema and statistics match the database file",
    tests: [
      "Statistics that were rolled back leave no trace in later plans (Q5)",
      "Statistics of an aborted entry leave no trace in later plans (Q5, A4)",
      BOUNDARIES,
    ],
  },
  Q6: {
    what: "No connection state leaks between entries",
    tests: [
      "changes() and total_changes() reset with each entry, and only the last rowid is kept (Q6, S6)",
      "PRAGMA defer_foreign_keys ends with its entry (Q6)",
      "deduplication does not affect the counters of later entries (Q6)",
      "FTS3's optimize(), which depends on the connection's history, is denied (Q6)",
    ],
  },
  Q7: {
    what: "Dust's internal tables are inaccessible to clients",
    tests: [
      "System tables cannot be read, changed, referenced or imitated (Q7)",
      "System tables are hidden from reads (Q7)",
    ],
  },
  Q8: {
    what: "An exception in a callback fails the call that triggered it",
    tests: [
      "An exception in the authorizer denies and is thrown by prepare (Q8)",
      "Another exception is thrown by step(), and nothing is written (Q8)",
      "ClockVfs reports a read of the time before it was set (Q8)",
    ],
  },
  Q9: {
    what: "The clock returns the entry's time, and invalid times are refused",
    tests: [
      "The time is fixed within an entry, in every function and context (S2, S3, Q9)",
      "ClockVfs refuses times that SQLite would turn into NULL (Q9)",
      "Time never goes back, survives a restart, and ignores invalid values (T1, Q9)",
    ],
  },
  Q10: {
    what: "One copy of the library per process",
    tests: [
      "openLibrary() opens the same copy by its path, and refuses another one (Q10)",
      "A second copy of the library is refused in a Worker (Q10)",
    ],
  },
  Q11: {
    what: "The process exits if the writer thread dies",
    tests: ["A writer that fails reports it, and no request appears to succeed (Q11)"],
  },
  Q12: {
    what: "An interrupt meant for another query is never returned as a result",
    tests: [
      "A query hit by an interrupt meant for another query is retried (Q12)",
    ],
  },
  Q13: {
    what: "Values cross the binding unchanged",
    tests: [
      "bindBlob() distinguishes an empty blob from NULL",
      "bindInteger() rejects values that would wrap or be truncated",
      "A finalized statement throws on use instead of reading freed memory",
    ],
  },
  Q14: {
    what: "Temporary storage is in memory",
    tests: ["Large sorts stay in memory in the pinned build (Q14)"],
  },
  Q15: {
    what: "Copies use the backup API and are point-in-time consistent",
    tests: [
      "Backup inside a read transaction is a point-in-time copy (Q15)",
      "A copy of the database preserves implicit rowids (S19)",
    ],
  },
  Q16: {
    what: "Build fingerprint: only equal builds of SQLite and declared successors share a cluster",
    tests: [
      "A build with another patch is not the pinned one (Q16)",
      "describeBuild() covers the SQLite build and the mathematics, but not V8's version (Q16)",
      "mathDigest() changes with the last bit of any math function (Q16)",
      "buildRefusal() accepts a declared successor from both sides, and other mathematics (Q16)",
      "buildRefusal() refuses a system SQLite or an unrelated build, unless that is allowed (Q16)",
      "No replicated limit, policy rule or overridden function changes without a new apply version (F3, S30)",
    ],
  },
};
