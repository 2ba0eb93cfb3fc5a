/** Planted bugs that need runs with named databases. */
import { bug, type PlantedBug } from "./planted_bug.ts";

export const DATABASE_BUGS: readonly PlantedBug[] = [
  bug("catalog_ahead_of_its_files", "the catalog (D9)", {
    in: "src/state_machine/main/catalog/named_databases.ts",
    find: "await syncDatabases(this.#folder, catalog.databases, this.#savedIndex);",
    replace: "",
  }),
  bug("old_wal_beside_a_received_file", "transfers (D10)", {
    in: "src/state_machine/catalog/staged_catalog.ts",
    find: "files.has(name.slice(0, -4))",
    replace: "false",
  }),
  bug("fork_of_a_stale_copy", "loads (S6)", {
    in: "src/node/requests/databases/database_admin.ts",
    find: "await this.latest(name) !== undefined",
    replace: "this.#list.find(name) !== undefined",
  }),
  bug("catalog_change_applied_twice", "forwarded-write deduplication (X1)", {
    in: "src/state_machine/writer/databases/catalog_editor.ts",
    find: "if (known !== undefined) return known;",
    replace: "",
  }),
  bug("retried_write_refused_after_a_drop", "forwarded-write deduplication (X1)", {
    in: "src/node/requests/forwarding/leader_call.ts",
    find: 'hasReason(error, "no_database")',
    replace: "false",
  }),
  bug("fork_without_its_file", "loads (S6)", {
    in: "src/state_machine/writer/databases/catalog_editor.ts",
    find: "name && this.staged?.path",
    replace: "undefined",
  }),
  bug("upload_discarded_while_staged", "loads (S6)", {
    in: "src/state_machine/main/load/load_files.ts",
    find: "while (this.#busy.has(id))",
    replace: "while (false)",
  }),
  bug("only_a_leader_reseeds", "quarantine (V2)", {
    in: "src/node/upkeep/integrity/reseed_source.ts",
    find: "if (peers.maybeSendState(",
    replace: "if (status.isLeader && peers.maybeSendState(",
  }),
  bug("old_wal_beside_a_healed_file", "healing (V3)", {
    in: "src/state_machine/writer/databases/outages.ts",
    find: "removeLeftWal(path);",
    replace: "",
  }),
  bug("staged_file_not_offered", "healing (V3)", {
    in: "src/node/upkeep/healing/copy_source.ts",
    find: "sizeBytes > 0 ?",
    replace: "false ?",
  }),
  bug("load_staged_twice", "loads (S6)", {
    in: "src/node/requests/load/load_leader.ts",
    find: 'isCode(error, "not_leader") ? deposed() : error',
    replace: "error",
  }),
];
