/** Planted bugs in repeated requests (X3) and in transactions that continue (F7). They need `--repeats`. */
import { bug, type PlantedBug } from "./planted_bug.ts";

const DECISION = "src/node/requests/transaction/decision.ts";

export const REPEAT_BUGS: readonly PlantedBug[] = [
  bug("replay_not_compared", "a transaction continues only with the same results (rule F7)", {
    in: "src/node/requests/transaction/interactive_transaction.ts",
    find: "if (this.#journal.digest !== digest) throw CHANGED;",
    replace: "if (digest === undefined) throw CHANGED;",
  }),
  bug("commit_not_looked_up", "a repeated commit gets its first outcome (rule F7)", {
    in: DECISION,
    find: 'return asksForRollback ? "too_late" : "repeat";',
    replace: 'return "report";',
  }),
  bug("commit_after_its_rollback", "the first entry with a request id decides (rule X3)", {
    in: "src/state_machine/system_tables/dedup_store.ts",
    find: "if (reader.replay !== undefined) return DECIDED;",
    replace: "if (reader.replay !== undefined) return undefined;",
  }),
  bug("rollback_not_logged", "a late COMMIT does not undo a ROLLBACK (rule F7)", {
    in: "src/state_machine/system_tables/dedup_store.ts",
    find: '    this.#rememberRequest(reader, "", keep(ownIndex, { error: note }));\n',
    replace: "",
  }),
  bug("forgotten_id_is_new", "an id that may have been forgotten is refused (rule X3)", {
    in: "src/state_machine/system_tables/recent_ids.ts",
    find: 'limitMs) ? "forgotten" : undefined',
    replace: "limitMs) ? undefined : undefined",
  }),
];
