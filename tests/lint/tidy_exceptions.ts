/**
 * Justified exceptions to the tidy rules. Each names a file, a rule, the reason and the exact
 * number of findings. The list is a ratchet: one finding more fails the test, and so does one
 * fewer, until the count here is lowered.
 */

/** Permission for one file to break one rule. */
export interface Exception {
  readonly rule: string;
  readonly path: string;
  /** The exact number of findings. */
  readonly count: number;
  readonly reason: string;
}

/** Keep this list short. */
export const EXCEPTIONS: readonly Exception[] = [
  {
    rule: "package",
    path: "src/base/formats/text_encoding.ts",
    count: 1,
    reason: "Buffer.byteLength does no I/O, and every node loads node:buffer anyway",
  },
  {
    rule: "package",
    path: "src/node/requests/transaction/replay_basis.ts",
    count: 1,
    reason: "A hash does no I/O, and is deterministic",
  },
  {
    rule: "package",
    path: "src/node/requests/transaction/request_note.ts",
    count: 1,
    reason: "A hash does no I/O, and is deterministic",
  },
  {
    rule: "package",
    path: "tests/features/undo/plain_sqlite.ts",
    count: 1,
    reason: "An independent reference, which opens no file",
  },
  {
    rule: "package",
    path: "tests/harnesses/damage/plain_file.ts",
    count: 1,
    reason: "An independent reference, which opens only its own copies",
  },
  {
    rule: "package",
    path: "tests/features/databases/replay_test.ts",
    count: 1,
    reason: "An independent reference, which opens no file",
  },
  {
    rule: "package",
    path: "tests/benchmarks/minimal_server.ts",
    count: 1,
    reason: "A process of its own, which never loads Dust's SQLite",
  },
  {
    rule: "package",
    path: "tests/harnesses/serializable/reference.ts",
    count: 1,
    reason: "An unpatched SQLite as the reference, which opens no file",
  },
  {
    rule: "database-file",
    path: "src/state_machine/main/storage/spill.ts",
    count: 1,
    reason: "Copies the -wal after the last connection is closed",
  },
  {
    rule: "database-file",
    path: "src/state_machine/jobs/copy/lost_frames.ts",
    count: 2,
    reason: "Reads the -wal and the -shm at a start, before any connection is opened",
  },
  {
    rule: "database-file",
    path: "src/state_machine/startup/state_inspection.ts",
    count: 1,
    reason:
      "Bytes of the -wal of a node that does not run; its lock is held and no connection is open",
  },
  {
    rule: "clock",
    path: "src/tools/hrana_client/hrana_client.ts",
    count: 2,
    reason: "The keep-alive timer of the shell and the console, which run outside any node",
  },
  {
    rule: "clock",
    path: "src/state_machine/readers/reader.ts",
    count: 1,
    reason: "The time in queries, which SQLite would otherwise read itself",
  },
  {
    rule: "console",
    path: "src/server/process/node_log.ts",
    count: 2,
    reason: "Redirects what libraries print into the log",
  },
];
