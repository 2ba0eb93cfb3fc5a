/** Planted bugs in the state machine and in loads. */
import { bug, type PlantedBug } from "./planted_bug.ts";

export const STATE_BUGS: readonly PlantedBug[] = [
  bug("snapshot_without_sync", "durable applied index (D3)", {
    in: "src/state_machine/main/snapshots.ts",
    find: "await this.#current.threads.writer.sync()",
    replace: "{ index: this.#options.applier.applied.index }",
  }),
  bug("switch_keeps_old_generation", "atomic snapshot install (S2)", {
    in: "src/state_machine/main/snapshots.ts",
    find: "this.#generation = generation;",
    replace: "",
  }),
  bug("load_outwaits_its_majority", "loads (S6)", {
    in: "src/node/requests/load/load_leader.ts",
    find: '() => vote() === "won" ? undefined : this.#refusal(failures)',
    replace: "undefined",
  }),
  bug("staged_file_removed_early", "loads (S6)", {
    in: "src/node/requests/load/load_switch.ts",
    find: "stateMachine.applied.term > term",
    replace: "stateMachine.applied.term >= term",
  }),
];
