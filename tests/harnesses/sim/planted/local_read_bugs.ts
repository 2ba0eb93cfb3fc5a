/** Planted bugs in local reads (E8). src/node/member/read/local_reads_test.ts has the cases that seeds rarely reach. */
import { bug, type PlantedBug } from "./planted_bug.ts";

const LOCAL_READS = "src/node/member/read/local_reads.ts";

export const PLAIN_LEVEL_NONE: PlantedBug = bug("plain_level_none", "a client reads its writes", {
  in: "src/node/requests/read_requests.ts",
  find: `return isCurrent ? "none" : "default";`,
  replace: `return "none";`,
});

export const LOCAL_READ_BUGS: readonly PlantedBug[] = [
  PLAIN_LEVEL_NONE,
  bug("restart_forgets_clients", "reads do not go back across a restart", {
    in: LOCAL_READS,
    find: "  #unknownCount = 1;",
    replace: "  #unknownCount = 0;",
  }),
  bug("restart_resets_age", "the age counts across a restart", {
    in: LOCAL_READS,
    find: "{ monotonicMs: this.#startedMs - (clock.wallMs() - wallMs), wallMs };",
    replace: "{ monotonicMs: this.#startedMs, wallMs: clock.wallMs() };",
  }),
];
