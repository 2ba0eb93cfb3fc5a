/** Each takes out a sync that D3, S2 or S6 depends on. `options` say where main.ts looks for it. */
import { bug, type PlantedBug } from "../sim/planted/planted_bug.ts";

const LOAD_FILES = "src/state_machine/main/load/load_files.ts";
const CATALOGS = "src/state_machine/catalog/saved_catalogs.ts";
const NAMED = "--only=databases";
const INSTALL = "src/state_machine/jobs/load/install_worker.ts";

const TRANSFERS = "--only=transfers";
const SNAPSHOTS = "--nodes=1 --mode=ram --only=snapshot";
const STAGED = "--nodes=1 --only=staged";
const SWITCHES = "--nodes=1 --only=switch";
const RESTORES = "--nodes=1 --only=restore";
const INSTALLS = "--mode=ram --only=installed";

const ROWS = [
  [
    "database",
    "D3",
    "--nodes=1 --mode=disk --only=compaction",
    "src/state_machine/writer/file_writer.ts",
    'this.#setSynchronous("full");',
    "",
  ],
  [
    "checkpoint",
    "D3",
    "--nodes=1 --mode=disk --only=checkpoint,snapshot",
    "src/state_machine/main/system_host.ts",
    '? "normal" : "off"',
    '? "off" : "off"',
  ],
  [
    "copy",
    "D3",
    SNAPSHOTS,
    "src/state_machine/jobs/files/state_file.ts",
    '? "PRAGMA synchronous=FULL"',
    '? "PRAGMA synchronous=OFF"',
  ],
  [
    "checksum",
    "D3",
    SNAPSHOTS,
    "src/state_machine/jobs/files/copy_checksum.ts",
    "fsyncSync(file);",
    "",
  ],
  [
    "generation_folder",
    "S2",
    SNAPSHOTS,
    "src/state_machine/shared/files/state_folders.ts",
    "syncFolder(generationFolder(place));",
    "",
  ],
  [
    "state_folder",
    "S2",
    SNAPSHOTS,
    "src/state_machine/shared/files/state_folders.ts",
    "syncFolder(stateFolder(place.dataDirectory));",
    "",
  ],
  [
    "snapshot_record",
    "S2",
    SWITCHES,
    "src/log/segmented_log.ts",
    'this.#writeToReserve([record, { kind: "hard_state", hardState }]);\n    await this.sync();',
    // Only a write that may block comes without a sync of its own.
    `this.#write(() => this.#files.write(
      this.#batch([record, { kind: "hard_state", hardState }], { mayUseReserve: true }),
      { mayBlock: true },
    ));`,
  ],
  [
    "received_file",
    "S2",
    INSTALLS,
    "src/transport/snapshot/snapshot_file.ts",
    "await file.sync();",
    "",
  ],
  [
    "received_generation",
    "S2",
    INSTALLS,
    "src/state_machine/jobs/copy/copy_worker.ts",
    "isCopy) writeCopyChecksum(request);\n      syncGeneration(request);",
    "isCopy) writeCopyChecksum(request);",
  ],
  ["staged_file", "S6", STAGED, LOAD_FILES, "await file.sync();", ""],
  ["staged_folder", "S6", STAGED, LOAD_FILES, "await syncPathAsync(from);", ""],
  ["loads_folder", "S6", STAGED, LOAD_FILES, "await syncPathAsync(folder);", ""],
  [
    "loads_parent",
    "S6",
    `${STAGED} --rounds=1`,
    LOAD_FILES,
    'await syncPathAsync(joinPath(folder, ".."));',
    "",
  ],
  [
    "system_tables",
    "S6",
    RESTORES,
    "src/state_machine/writer/databases/staged_file.ts",
    "main.synchronous=FULL",
    "main.synchronous=OFF",
  ],
  // The commit of the load's entry is not listed: this checkpoint syncs it again before it counts.
  ["loaded_file", "S6", SWITCHES, INSTALL, '"PRAGMA synchronous=FULL"', '"PRAGMA synchronous=OFF"'],
  ["loaded_generation", "S6", SWITCHES, INSTALL, "syncGeneration(job);", ""],
  ["named_wal", "D9", NAMED, CATALOGS, "await syncPathAsync(`${path}-wal`);", ""],
  [
    "named_file",
    "D9",
    NAMED,
    "src/base/os/files/deno_published_file.ts",
    "syncPath(unfinished);",
    "",
  ],
  [
    "named_folder",
    "D9",
    `${NAMED} --rounds=1 --mode=disk`,
    "src/base/os/files/deno_published_file.ts",
    "0o700 });\n  syncPath(parentPath(path));",
    "0o700 });",
  ],
  [
    "kept_wal",
    "D10",
    TRANSFERS,
    "src/state_machine/main/catalog/named_databases.ts",
    "await syncDatabases(this.#folder, kept, this.#savedIndex);",
    "",
  ],
  [
    "unpacked_files",
    "D10",
    TRANSFERS,
    "src/state_machine/jobs/copy/exported_cut.ts",
    "[path, ...paths]",
    "[path]",
  ],
  [
    "stale_wal",
    "D10",
    TRANSFERS,
    "src/state_machine/catalog/staged_catalog.ts",
    "files.has(name.slice(0, -4))",
    "false",
  ],
] as const;

export const PLANTED_BUGS: readonly (PlantedBug & { readonly options: string })[] = ROWS.map(
  ([name, rule, options, path, find, replace]) => ({
    ...bug(name, rule, { in: path, find, replace }),
    options,
  }),
);
