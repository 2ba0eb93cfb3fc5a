/**
 * Which test files `deno task test` runs, and which files `deno task test:long` starts first.
 * A file that is in neither list runs in `deno task test:long`.
 */
import type { TestLists } from "./files.ts";

/** Tests beside the source that take seconds, because they use real threads, sockets or large files. */
const SLOW_UNIT_TESTS: readonly string[] = [
  "src/state_machine/main/reads/reader_pool_test.ts",
  "src/state_machine/main/state_machine_test.ts",
  "src/state_machine/startup/open_state_test.ts",
  "src/transport/rpc/peer_calls_test.ts",
  "src/state_machine/jobs/backup/sql_dump_test.ts",
  "src/transport/hostile_port_test.ts",
  "src/api/http/server/server_test.ts",
];

/** Keep slow files near the top of their list; each command prints its slowest files. */
export const TEST_LISTS: TestLists = {
  quick: [
    "tests/lint/tidy_test.ts",
    "tests/features/cluster/cluster_test.ts",
    "src/state_machine",
    "src/sqlite",
    "src/api/http",
    "scripts",
    "src",
    "tests/harnesses/raft_chaos/raft_chaos_test.ts",
    "tests/harnesses/raft_data/raft_data_test.ts",
    "tests/features/api/recorded_results_test.ts",
    "tests/lint/tidy_rules_test.ts",
    "tests/lint/cluster_rules_test.ts",
  ],
  slow: [
    "tests/features/history/faults_test.ts",
    "tests/features/history/shipping_test.ts",
    "tests/harnesses/damage/trials_test.ts",
    "tests/harnesses/sanitizers/sanitizers_test.ts",
    "tests/features/cluster/impairment_test.ts",
    "tests/features/cluster/one_address_test.ts",
    "tests/features/regions",
    "tests/features/history/nodes_test.ts",
    "tests/features/libsql/forgotten_ids_test.ts",
    "tests/features/long_writes/wait_test.ts",
    "tests/features/long_writes/abort_test.ts",
    "tests/features/long_writes/finite_test.ts",
    "tests/released/rolling_upgrade_test.ts",
    "tests/released/hrana_upgrade_test.ts",
    "tests/released",
    "tests/features/loads",
    "tests/features/python",
    "tests/features/cluster/upgrade_test.ts",
    "tests/features/orms/drizzle_test.ts",
    "tests/features/orms/prisma_test.ts",
    "tests/features/orms/undo_test.ts",
    "tests/features/orms/astro_test.ts",
    "tests/features/orms/vector_stores_test.ts",
    "tests/features/install/executable/embedded_files_test.ts",
    "tests/features/install/platforms/old_glibc_test.ts",
    "tests/features/install/packaging/packages_test.ts",
    "tests/features/install/packaging/git_install_test.ts",
    "tests/features/integrity/crash_loop_test.ts",
    "tests/harnesses/heavy/heavy_statements_test.ts",
    "tests/features/cluster/cluster_members_test.ts",
    "tests/harnesses/diverge/diverge_processes_test.ts",
    "tests/features/limits/disk_full_test.ts",
    "tests/harnesses/sim/sim_seeds_test.ts",
    "tests/harnesses/crash/kill_points_test.ts",
    "tests/harnesses/crash/kill_storm_test.ts",
    "tests/harnesses/crash/clean_stop_test.ts",
    "tests/features/cli/replay_test.ts",
    "tests/features/limits/small_tmpfs_test.ts",
    "tests/features/integrity/divergence_test.ts",
    "tests/features/sql/extensions_test.ts",
    "tests/features/backup/auto_restore_test.ts",
    "tests/features/cluster/cluster_trouble_test.ts",
    "tests/features/cluster/cluster_snapshot_test.ts",
    "tests/features/cluster/cluster_recovery_test.ts",
    "tests/features/backup/backup_test.ts",
    "tests/harnesses/diverge/diverge_test.ts",
    "tests/features/integrity/state_scrubbing_test.ts",
    "tests/features/limits/limits_test.ts",
    "tests/features/changes/cdc_test.ts",
    "src/state_machine/main/backups_test.ts",
    "src/command/parsing/statement_parser_test.ts",
    "src/state_machine/writer/entries/batch_boundaries_test.ts",
    "src/sqlite/build/compatibility_test.ts",
    "src/sqlite/build/interrupts_test.ts",
    "src/sqlite/build/pinned_build_test.ts",
    "src/log/large_entry_test.ts",
    "src/state_machine/jobs/load/prepare_worker_test.ts",
    "src/sqlite/build/added_sql/vector_code_test.ts",
    ...SLOW_UNIT_TESTS,
    // Late, so that the Go programs are built by then.
    "tests/features/api/clients_test.ts",
    "tests/features/migrations/real_tools_test.ts",
    "tests/features/backup/gcs_backup_test.ts",
  ],
};

/**
 * These measure memory or run for minutes, so their nodes keep the V8 flags of `deno task start`, as
 * those of the executable do. Other nodes live for seconds, and optimize and shrink their heap later.
 */
export const PRODUCTION_FLAGS_TESTS =
  /^tests\/(harnesses\/(chaos|api_fuzz)\/|features\/(limits\/|api\/streaming_test|libsql\/protocol_test))/;

/** These only compute, however slowly. They run one by one, while the other tests wait. */
export const BACKGROUND_TESTS: readonly string[] = [
  "tests/harnesses/sim/sim_seeds_test.ts",
  "tests/features/history/model_test.ts",
  "tests/harnesses/log/log_crash_test.ts",
  "tests/harnesses/log/log_damage_test.ts",
];

/** These run last and one by one, because other jobs would prolong the pauses of their nodes. */
export const EXCLUSIVE_TESTS: readonly string[] = [
  // Relaying a value of 16 MiB takes a third of a relay lease (F5) on an idle machine.
  "tests/harnesses/api_fuzz/fuzz_test.ts",
  // It limits how long an outage lasts.
  "tests/harnesses/chaos/chaos_run_test.ts",
];

/** These run under QEMU, and are `deno task test:emulated`. They are exclusive too, and may take as long as a background test. */
export const EMULATED_TESTS = /^tests\/features\/install\/(systemd\/|platforms\/arm64_)/;

/**
 * What `deno task test:long` and `test:executable` run against the executable, instead of the source.
 * Together they start every kind of Worker, and use TLS, the console, backups and the shell.
 */
export const EXECUTABLE_TESTS: readonly string[] = [
  "tests/features/install/executable/alone_test.ts",
  "tests/features/console",
  "tests/features/api/https_test.ts",
  "tests/features/api/tokens_test.ts",
  "tests/features/api/users_test.ts",
  "tests/features/cli/bench_test.ts",
  "tests/features/history/command_test.ts",
  "tests/features/cli/main_test.ts",
  "tests/features/cli/secure_cluster_test.ts",
  "tests/features/cli/service_test.ts",
  "tests/features/cli/production_test.ts",
  "tests/features/cli/shell_test.ts",
  "tests/features/cli/shutdown_test.ts",
  "tests/features/databases/commands_test.ts",
  "tests/features/backup/auto_restore_test.ts",
  "tests/features/backup/aws_credentials_test.ts",
  "tests/features/backup/backup_test.ts",
  "tests/features/backup/encrypted_backup_test.ts",
  "tests/features/sql/extension_change_test.ts",
  "tests/features/integrity/divergence_test.ts",
  "tests/features/integrity/state_scrubbing_test.ts",
  "tests/features/undo/command_test.ts",
  "tests/features/limits/small_node_test.ts",
  "tests/features/limits/memory_budget_test.ts",
];

/** What `deno task test:long` runs once more, against the executable with two HTTP threads. */
export const THREADED_TESTS: readonly string[] = [
  "tests/features/api/expvar_test.ts",
  "tests/features/api/golden_test.ts",
  "tests/features/api/https_test.ts",
  "tests/features/libsql/transports_test.ts",
  "tests/features/loads/uploads_test.ts",
  "tests/features/api/streaming_test.ts",
  "tests/features/api/users_test.ts",
  "tests/features/cli/shutdown_test.ts",
  "tests/features/cluster/rejoin_test.ts",
  "tests/features/changes/cluster_subscriptions_test.ts",
  "tests/features/changes/subscriptions_test.ts",
];

/** What `deno task test:landing` runs from the source, while it builds the executable. */
export const LANDING_SOURCE_TESTS: readonly string[] = [
  "tests/harnesses/sim/sim_test.ts",
  "tests/features/cli/shutdown_test.ts",
  "tests/features/api/golden_test.ts",
  "tests/features/cli/shell_sql_test.ts",
  "tests/features/cli/shell_test.ts",
  "tests/features/cli/shell_terminal_test.ts",
  "tests/features/api/idempotency_test.ts",
  "tests/features/api/values_test.ts",
  "tests/features/defaults",
  "tests/features/api/saved_files_test.ts",
  "tests/features/backup/auto_backup_test.ts",
  "tests/features/api/golden_status_test.ts",
  "tests/features/api/expvar_test.ts",
  "tests/features/libsql/libsql_test.ts",
  "tests/features/libsql/connections_test.ts",
  "tests/lint/readme_test.ts",
  "tests/features/cli/main_test.ts",
  "tests/features/api/rqlite_js_test.ts",
  "tests/harnesses/sim/timeouts_test.ts",
  "tests/features/databases/writer_test.ts",
  "tests/features/databases/replay_test.ts",
  "tests/features/undo/cases_test.ts",
  "tests/features/undo/accidents_test.ts",
  "tests/features/undo/assignments_test.ts",
  "tests/features/undo/rebuilds_test.ts",
  "tests/features/cli/import_notes_test.ts",
  "tests/harnesses/log/log_model_test.ts",
  "tests/harnesses/log/log_recovery_table_test.ts",
  ...SLOW_UNIT_TESTS,
];

const LAST_RELEASE = "c351110b";

/**
 * What it then runs on the executable, slow files first: all tests of a file, or those whose names
 * contain the text. Each other feature has a test with real processes: one
 * that has found faults, or else the cheapest that covers its main use.
 */
export const LANDING_TESTS: Readonly<Record<string, string>> = {
  "tests/harnesses/sim/sim_seeds_test.ts": "lost and repeated",
  "tests/harnesses/log/log_crash_test.ts": "",
  "tests/harnesses/log/log_damage_test.ts": "",
  "tests/features/history/model_test.ts": "",
  "tests/features/python/package_test.ts": "acts like sqlite3",
  "tests/released/rolling_upgrade_test.ts": LAST_RELEASE,
  "tests/released/data_test.ts": LAST_RELEASE,
  "tests/released/interface_test.ts": LAST_RELEASE,
  "tests/released/history_test.ts": LAST_RELEASE,
  "tests/harnesses/power_cuts/power_cuts_test.ts": "",
  "tests/features/console/console_test.ts": "",
  "tests/features/limits/thread_jobs_test.ts": "",
  "tests/features/regions/local_reads_test.ts": "with 2 HTTP threads",
  "tests/features/regions/priority_test.ts": "the leadership leaves",
  "tests/features/databases/commands_test.ts": "commands for named databases",
  "tests/features/databases/api_test.ts": "",
  "tests/features/databases/operator_test.ts": "",
  "tests/features/undo/saved_file_test.ts": "",
  "tests/features/history/sign_ups_test.ts": "sign-ups wait for a slow bucket",
  "tests/features/libsql/passed_on_begin_test.ts": "",
  "tests/features/libsql/continuation_test.ts": "",
  "tests/features/libsql/repeats_test.ts": "named",
  "tests/features/javascript/fetch_test.ts": "",
  "tests/features/changes/cdc_new_cluster_test.ts": "all.tar",
  "tests/features/cluster/proxy_restart_test.ts": "No HTTP thread of a leader whose proxy restarts",
  "tests/features/api/access_control_test.ts": "cannot join",
  "tests/features/console/rebinding_test.ts": "",
  "tests/features/console/users_test.ts": "home database",
  "tests/features/changes/live_time_test.ts": "",
  "tests/features/changes/cdc_schema_test.ts": "",
  "tests/features/changes/reused_indexes_test.ts": "all.tar",
  "tests/features/databases/throttle_test.ts": "one: plain",
  "tests/features/databases/access_reload_test.ts": "",
  "tests/features/databases/connections_test.ts": "HTTP threads",
  "tests/features/databases/cut_test.ts": "keep their order",
  "tests/features/databases/healing_test.ts": "members heal single databases",
  "tests/features/databases/other_programs_test.ts": "set back",
  "tests/features/integrity/sqlite_errors_test.ts": "all of 3",
  "tests/features/integrity/damaged_member_test.ts": "heals without an exit",
  "tests/features/cli/production_test.ts": "",
  "tests/features/orms/rollback_test.ts": "",
  "tests/features/libsql/transports_test.ts": "",
  "tests/features/api/tokens_test.ts": "",
  "tests/harnesses/serializable/serializable_test.ts": "",
  "tests/features/changes/subscriptions_test.ts": "",
  "tests/features/backup/backup_test.ts": "a dump is loaded once through any node",
  "tests/features/long_writes/abort_test.ts": "an endless write is shown",
  "tests/features/cluster/cluster_snapshot_test.ts": "on disk",
  "tests/features/cluster/cluster_recovery_test.ts": "two survivors agree",
  "tests/features/cluster/rejoin_test.ts": "",
  "tests/features/cluster/roles_test.ts": "promotes and demotes",
  "tests/features/api/rqlite_settings_test.ts": "a web page reads",
  "tests/features/api/own_results_test.ts": "",
  "tests/features/loads/rqlite_dump_test.ts": "",
  "tests/features/cluster/second_cluster_test.ts": "(M7)",
  "tests/features/cluster/store_discovery_test.ts": "",
  "tests/features/integrity/divergence_test.ts": "a diverged leader",
  "tests/features/api/foreign_data_test.ts": "",
  "src/sqlite/build/added_sql/vector_code_test.ts": "",
  "tests/features/migrations/migrate_test.ts": "A migration applies once",
  "tests/features/cli/import_tables_test.ts": "",
  "tests/features/sql/extensions_test.ts": "from its first start",
  "tests/features/backup/auto_restore_test.ts": "initializes from an S3 backup",
  "tests/features/changes/cdc_test.ts": "an unavailable endpoint",
  "tests/features/sql/maintenance_test.ts": "releases free pages",
  "tests/features/monitoring/statement_costs_test.ts": "",
  "tests/harnesses/chaos/chaos_run_test.ts": "production",
};
