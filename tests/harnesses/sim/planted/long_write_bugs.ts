/** Planted bugs in long writes (A4) and apply versions (F3). */
import { bug, type PlantedBug } from "./planted_bug.ts";

export const LONG_WRITE_BUGS: readonly PlantedBug[] = [
  bug("own_decision_is_obeyed", "the first decision in the log holds", {
    in: "src/node/upkeep/runaway/decisions.ts",
    find: "    if (decision !== undefined) this.#propose(index, decision);\n",
    replace: "    if (decision !== undefined) this.#propose(index, decision);\n" +
      '    if (decision?.decision === "run") return "run";\n',
  }, {
    in: "src/node/loop/apply/pending_decision.ts",
    find: '    if (action !== "retry") return;',
    replace:
      '    if (action === "run") return this.#obey({ ...entry, decision: "run", reason: "" });\n' +
      '    if (action !== "retry") return;',
  }),
  bug("decision_search_skips_one", "every replica finds the log's decision", {
    in: "src/node/loop/apply/decision_search.ts",
    find: "    this.#searched = options.index;",
    replace: "    this.#searched = options.index + 2;",
  }),
  bug("lone_follower_gets_no_decision", "a write that is long only on a follower commits there", {
    in: "src/node/upkeep/runaway/decisions.ts",
    find: "failureOf(writes.writeDecision(decision))",
    replace: "Promise.resolve(undefined)",
  }),
  bug("aborted_although_not_abortable", "no replica has committed a write that is aborted", {
    in: "src/node/loop/apply/decision_rule.ts",
    find: "  if (!entry.isAbortable) return undefined;\n",
    replace: "",
  }),
  bug("read_beside_any_long_write", "a read skips only a write that no replica has committed", {
    in: "src/node/loop/apply/pending_decision.ts",
    find: 'entry.state !== "blocked" && entry.isAbortable',
    replace: 'entry.state !== "blocked"',
  }),
  bug("readable_past_a_decision", "a read waits for a write whose decision is committed", {
    in: "src/node/loop/apply/pending_decision.ts",
    find: "    this.#decisions.onFound(decision);\n",
    replace: "    this.#decisions.onFound(decision);\n" +
      "    this.#unappliedIndex = this.#committed;\n",
  }),
  bug("version_before_its_level", "an old node can apply every entry until the level rises", {
    in: "src/command/feature_level.ts",
    find: "return Math.min(level, 9);",
    replace: "return 9;",
  }),
];
