/** Planted bugs that need runs in which replicas diverge. */
import { bug, type PlantedBug } from "./planted_bug.ts";

export const DIVERGENCE_BUGS: readonly PlantedBug[] = [
  bug("a_copy_is_a_witness", "witnesses (V4)", {
    in: "src/node/upkeep/integrity/witnesses.ts",
    find: "if ([...others.values()].every(isOutnumbered)) return digests;",
    replace: "return digests;",
  }),
];
