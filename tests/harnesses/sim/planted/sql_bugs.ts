/**
 * Planted bugs in how entries are executed in SQLite: those that make replicas diverge when they
 * apply the same log in different batches or across a restart, and those in the deduplication of
 * retried writes. With these bugs every seed uses real SQLite, instead of only some seeds.
 */
import { bug, type PlantedBug } from "./planted_bug.ts";

const EVERY_SEED = {
  path: "tests/harnesses/sim/swarm_options.ts",
  find: "const SQLITE_SHARE = 0.02;",
  replace: "const SQLITE_SHARE = 1;",
};

function inSqlite(planted: PlantedBug): PlantedBug {
  return { ...planted, edits: [...planted.edits, EVERY_SEED] };
}

export const SQL_BUGS: readonly PlantedBug[] = [
  bug("sql_chance_not_seeded", "chance comes from the entry (rule Q4)", {
    in: "src/state_machine/writer/file_writer.ts",
    find: "        this.#random.seed(seed[0], seed[1]);\n",
    replace: "        if (seed[0] < 0) this.#random.seed(seed[0], seed[1]);\n",
  }),
  bug("sql_clock_goes_back", "time never goes back (rule T1)", {
    in: "src/state_machine/writer/file_writer.ts",
    find: "this.#clock.setTimeMs(nowMs);\n        this.#timeMs = nowMs;",
    replace: "this.#clock.setTimeMs(this.#timeMs ||= nowMs);",
  }),
  bug("sql_last_rowid_leaks", "nothing leaks between entries (rule Q6)", {
    in: "src/state_machine/sql/connection_settings.ts",
    find: "    connection.setLastInsertRowid(state?.lastInsertRowid ?? sharedRowid);\n",
    replace: "",
  }),
  bug("sql_prefix_of_a_batch_lost", "a rolled-back transaction takes no others along (rule A4c)", {
    in: "src/state_machine/writer/entries/batch_runner.ts",
    find: "      if (at > committed) {\n        target = at;\n        continue;\n      }\n",
    replace: "      if (at > committed) {\n        committed = at;\n        continue;\n      }\n",
  }),
  bug("passed_on_without_a_name", "a write that is sent again happens once (rule X1)", {
    in: "src/node/requests/forwarding/forwarding.ts",
    find: "attachDedupId(payload, deduplicated.name(format))",
    replace: "payload.slice(deduplicated.name(format) === undefined ? 1 : 0)",
  }),
  bug("answers_forgotten_too_early", "the state keeps what somebody may ask again (rule X1)", {
    in: "src/node/requests/forwarding/forwarding_session.ts",
    find: "return Math.min(sequence, own);",
    replace: "return Math.max(sequence, own);",
  }),
  bug(
    "concurrent_read_unchecked",
    "a concurrent transaction's queries hold at its commit (rule F6)",
    {
      in: "src/node/requests/transaction/writer_steps.ts",
      find: "keepsReads: !this.#hasLock,",
      replace: "keepsReads: false,",
    },
  ),
  bug("overtaken_without_a_place", "rowids are in a serial order (rule F6)", {
    in: "src/state_machine/writer/entries/serial_order.ts",
    find: "if (overlap.hasLowerRowid) range.last",
    replace: "if (at < 0) range.last",
  }),
  bug("snapshot_read_unchecked", "queries before the first write still hold then (rule F2)", {
    in: "src/node/requests/transaction/interactive_transaction.ts",
    find: "if (resultHash(result) === hash) continue;",
    replace: "if (hash !== undefined) continue;",
  }),
].map(inSqlite);
