/** Planted bugs in repeated requests (X3) and in transactions that continue (F7). They need `--repeats`. */
import { bug, type PlantedBug } from "./planted_bug.ts";

const CONTINUATION = "src/api/hrana/routing/continuation.ts";

export const REPEAT_BUGS: readonly PlantedBug[] = [
  bug("replay_not_compared", "a transaction continues only with the same results (rule F7)", {
    in: "src/api/hrana/stream/transaction.ts",
    find: "this.record.digest === digest;",
    replace: "digest !== undefined;",
  }),
  bug("commit_not_looked_up", "a repeated commit gets its first outcome (rule F7)", {
    in: CONTINUATION,
    find: "transaction.mayWrite ? await lookUp(transaction, question) : undefined;",
    replace: "undefined;",
  }, {
    in: CONTINUATION,
    find: "if (transaction.mayWrite) found ??=",
    replace: "if (isLeaving) found ??=",
  }, {
    in: CONTINUATION,
    find: "if (expiry !== undefined || !transaction.mayWrite) throw",
    replace: "if (error !== undefined) throw",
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
];
