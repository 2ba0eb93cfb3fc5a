/**
 * Bugs that make replicas diverge, each planted in a copy of the code to check that the fuzzer
 * detects it. They reproduce ways in which Dust or other databases have lost determinism before.
 */
import { bug, type PlantedBug } from "../sim/planted/planted_bug.ts";

const WRITER = "src/state_machine/writer/file_writer.ts";
const BATCHES = "src/state_machine/writer/entries/batch_runner.ts";
const WRITES = "src/state_machine/writer/entries/client_write.ts";
const ENTRIES = "src/state_machine/writer/entries/entry_runner.ts";
const STATEMENTS = "src/state_machine/writer/entries/statement_runner.ts";
const SETTINGS = "src/state_machine/sql/connection_settings.ts";
const TRANSACTION = "src/state_machine/writer/open_transaction.ts";
const VIEWS = "src/state_machine/sql/view_cache.ts";
const POLICY = "src/state_machine/shared/determinism/sql_policy.ts";

const CHANCE_AND_TIME: readonly PlantedBug[] = [
  bug("chance_not_seeded", "chance comes from the entry (rule Q4)", {
    in: WRITER,
    find: "        this.#random.seed(seed[0], seed[1]);\n",
    replace: "        if (seed[0] < 0) this.#random.seed(seed[0], seed[1]);\n",
  }),
  bug("chance_not_frozen", "random() is ours (rule Q4)", {
    in: "src/state_machine/shared/determinism/deterministic_functions.ts",
    find: '  define("random", 0, () => random.int64());\n',
    replace: "",
  }),
  bug("clock_not_frozen", "the clock stands still within an entry (rule Q9)", {
    in: WRITER,
    find: '"readwrite", vfs: clock.vfs.name,',
    replace: '"readwrite",',
  }),
  bug("clock_of_the_batch", "the clock is the entry's (rule Q9)", {
    in: WRITER,
    find: "this.#clock.setTimeMs(nowMs);\n        this.#timeMs = nowMs;",
    replace: "this.#clock.setTimeMs(this.#timeMs ||= nowMs);",
  }),
  bug("zone_of_the_node", "local time is UTC everywhere (fault S5)", {
    in: "tests/harnesses/diverge/replica_process.ts",
    find: '  Deno.env.set("TZ", "UTC");\n',
    replace: "",
  }),
  bug("arithmetic_of_the_processor", "mathematics does not ask the processor (rule Q2)", {
    in: WRITER,
    find: "    installDeterministicMath(this.connection);\n",
    replace: "",
  }),
];

const LEAKS: readonly PlantedBug[] = [
  bug("last_insert_rowid_leaks", "nothing leaks between entries (rule Q6)", {
    in: SETTINGS,
    find: "    connection.setLastInsertRowid(state?.lastInsertRowid ?? sharedRowid);\n",
    replace: "",
  }),
  bug("changes_leaks", "nothing leaks between entries (rule Q6)", {
    in: WRITES,
    find: "    this.#resetChanges.run();\n",
    replace: "",
  }),
  bug("total_changes_leaks", "nothing leaks between entries (rule Q6)", {
    in: SETTINGS,
    find: "    this.#totalChangesBefore = connection.totalChanges;\n",
    replace: "",
  }),
  bug("deferred_keys_leak", "nothing leaks between entries (rule Q6)", {
    in: WRITES,
    find: "    context.undeferKeys();\n",
    replace: "",
  }),
  bug("transaction_left_open", "a client's transaction ends with its entry (rule A2)", {
    in: ENTRIES,
    find: "    if (this.#user.isOpen) this.#rollbackOpen();\n    return this.#text();\n",
    replace: "    return this.#text();\n",
  }),
  bug("schema_not_forgotten", "plans do not follow a replica's past (rule Q5)", {
    in: WRITES,
    find: "      context.written.addSchema();\n      this.#host.reloadSchema();\n",
    replace: "      context.written.addSchema();\n",
  }),
  bug("statistics_survive_rollback", "plans do not follow a replica's past (rule Q5)", {
    in: "src/state_machine/writer/entries/savepoints.ts",
    find: "    if (this.#session.schemaTouched) this.#session.reloadSchema();\n",
    replace: "",
  }),
  bug("foreign_keys_of_the_last_entry", "settings are replicated (fault S25)", {
    in: WRITES,
    find: "    context.settings.applyForeignKeys(record);\n",
    replace: "",
  }),
  bug("setting_survives_rollback", "a batch that starts over starts as it began (rule A4c)", {
    in: BATCHES,
    find: "    this.#context.record = { ...this.#committed };\n",
    replace:
      "    this.#context.record = { ...this.#committed, foreignKeys: this.#context.record.foreignKeys };\n",
  }),
  bug("switches_leak", "a connection's switches end with its entry (rule F4)", {
    in: SETTINGS,
    find: "(this.#session.rules.checksQuotes ? QUOTED_VALUES : 0);",
    replace: "this.#switches;",
  }),
  bug("view_columns_leak", "nothing cached serves other settings (rule Q6)", {
    in: VIEWS,
    find: "    this.isStrict = undefined;\n",
    replace: "    if (isStrict) return;\n",
  }),
  bug("virtual_tables_leak", "nothing cached serves other settings (rule Q6)", {
    in: VIEWS,
    find: "    if (needsReload) this.#reloadSchema();\n",
    replace: "",
  }),
  bug("statements_of_other_settings", "nothing cached serves other settings (rule Q6)", {
    in: "src/sqlite/statement_cache.ts",
    find: "${settings};",
    replace: "",
  }),
  bug("temporary_objects_leak", "temporary objects end with their entry (rule Q6)", {
    in: BATCHES,
    find: "        if (this.#temporary.hasObjects) to = at + 1;\n",
    replace: "",
  }),
  bug("local_read_is_cached", "a transaction's queries leave no trace (rule F2)", {
    in: TRANSACTION,
    find: "      if (authorizer.hasUsedLocal) session.cache.forget(sql);\n",
    replace: "",
  }),
  bug("table_list_of_the_connection", "results do not follow a replica's past (rule Q5)", {
    in: ENTRIES,
    find: "    if (info.listsTables) session.reloadSchema();\n",
    replace: "",
  }),
];

const BATCH_BOUNDARIES: readonly PlantedBug[] = [
  bug("deferred_keys_at_commit", "keys are checked where SQLite would (rule A1)", {
    in: STATEMENTS,
    find: "    if (options.isAutocommitted && hasDeferredForeignKeys(session.connection)) {",
    replace: "    if (!options && hasDeferredForeignKeys(session.connection)) {",
  }),
  bug("prefix_of_a_batch_lost", "a rolled-back transaction takes no others along (rule A4c)", {
    in: BATCHES,
    find: "        target = at;\n        continue;\n",
    replace: "        committed = at;\n        continue;\n",
  }),
  bug("full_text_not_flushed", "a batch's boundaries change nothing (rule A1)", {
    in: WRITES,
    find: '      context.savepoints.open("flush");\n      context.savepoints.release("flush");\n',
    replace: "",
  }),
  bug("unseen_rows_not_compared", "the chain of results does not ask who waits (rule V1)", {
    in: STATEMENTS,
    find: "      while (statement.step()) onRow();\n      digest.end();\n",
    replace: "      while (statement.step());\n      digest.end();\n",
  }),
];

const LONG_WRITES: readonly PlantedBug[] = [
  bug("long_only_if_first", "what one replica may abort, none commits undecided (rule A4)", {
    in: "src/state_machine/writer/entries/write_monitor.ts",
    find: "const isLong = steps > decision.steps ||",
    replace: 'const isLong = steps > decision.steps * (write.mode === "short" ? 8 : 1) ||',
  }),
  bug("stopped_write_commits", "a long write commits only on a decision to run it (rule A4)", {
    in: "src/state_machine/writer/entries/write_monitor.ts",
    find: '      if (signal === "stop") throw new Interruption({ kind: "stopped" });\n',
    replace: '      if (signal === "stop") return;\n',
  }),
];

const POLICIES: readonly PlantedBug[] = [
  bug("local_facts_in_writes", "facts of a node stay there (fault S27)", {
    in: POLICY,
    find: '...words(LOCAL_PRAGMAS, { write: "refuse", read: "get" } as const)',
    replace: '...words(LOCAL_PRAGMAS, { write: "get", read: "get" } as const)',
  }),
  bug("settings_of_a_connection", "pragmas cannot change what SQL means (fault S24)", {
    in: POLICY,
    find: '...words(REFUSED_PRAGMAS, { write: "refuse", read: "refuse" } as const)',
    replace: '...words(REFUSED_PRAGMAS, { write: "any", read: "refuse" } as const)',
  }),
  {
    name: "optimize_allowed",
    breaks: "functions do not depend on a connection's past (rule Q6)",
    edits: [
      { path: POLICY, find: "octet_length offsets percent", replace: "optimize offsets percent" },
      { path: POLICY, find: "load_extension optimize sqlite_log", replace: "load_extension" },
    ],
  },
  bug("snapshot_renumbers_rowids", "a copy is the same state (fault S19)", {
    in: "src/state_machine/jobs/files/state_file.ts",
    find: "  backup.finish();\n",
    replace: '  backup.finish();\n  target.exec("VACUUM");\n',
  }),
  bug("kept_statements_of_the_schema", "results do not depend on what is kept (rule Q5)", {
    in: "src/state_machine/sql/sql_session.ts",
    find: "    if (!prepared.isCached) return prepared;\n",
    replace: "    if (prepared !== undefined) return prepared;\n",
  }),
  bug("explain_is_not_compiled_anew", "results do not depend on what is kept (rule Q5)", {
    in: "src/state_machine/sql/sql_session.ts",
    find: "    else if (statement.explain === 0 && !isReadersPragma) return prepared;\n",
    replace: "    else return prepared;\n",
  }),
  bug("explain_is_kept", "kept answers are the same everywhere (rule X2)", {
    in: ENTRIES,
    find: "      if (this.#context.isDeduplicated && isQuery && statement.explain !== 0) {",
    replace: "      if (!options && isQuery && statement.explain !== 0) {",
  }),
  bug("kept_statements_fail_later", "results do not depend on what is kept (rule Q5)", {
    in: ENTRIES,
    find: "      if (kept !== undefined) ",
    replace: "      if (!options) ",
  }),
];

/** All of them; each must be caught. */
export const PLANTED_BUGS: readonly PlantedBug[] = [
  ...CHANCE_AND_TIME,
  ...LEAKS,
  ...BATCH_BOUNDARIES,
  ...LONG_WRITES,
  ...POLICIES,
];
