/** The rules of a released apply version (F3) never change. */
import { deepStrictEqual, ok, strictEqual, throws } from "node:assert/strict";
import { createHash } from "node:crypto";
import { APPLY_VERSION, ELAPSED_MS_MAX } from "../../../command/command_format.ts";
import { applyVersionAt, FEATURE_LEVEL } from "../../../command/feature_level.ts";
import {
  ACTION_RULES,
  ALLOWED_MODULES,
  FUNCTION_RULES,
  HELD_VALUES,
  LOCAL_MODULES,
  PRAGMA_RULES,
  pragmaRules,
} from "./sql_policy.ts";
import { ADDED_FUNCTIONS, ADDED_MODULES, LATER_FUNCTIONS } from "../../testing/added_sql.ts";
import { applyRulesOf } from "./apply_rules.ts";
import { OVERRIDDEN_FUNCTIONS } from "./deterministic_functions.ts";
import * as allLimits from "./replicated_limits.ts";

const { ID_GENERATION, ID_SWEEP, ...limits } = allLimits;

/** The limits and the policy of a version. The property names are those that Dust 0.1.0 hashed. */
function policyOf(version: number): object {
  const pragmas = [...PRAGMA_RULES.keys()].map((name) => [name, pragmaRules(name, version)]);
  return {
    elapsedMsMax: ELAPSED_MS_MAX,
    // Includes every export, so that a new limit cannot be forgotten.
    limits: version < 8 ? limits : { ...limits, ID_GENERATION, ID_SWEEP },
    functions: Object.fromEntries(FUNCTION_RULES),
    pragmas: Object.fromEntries(pragmas),
    actions: ACTION_RULES,
    allowedModules: [...ALLOWED_MODULES].sort(),
    localModules: [...LOCAL_MODULES].sort(),
    // `changes()` differs from SQLite's only with a connection (F4), which version 1 does not have.
    replaced: OVERRIDDEN_FUNCTIONS.filter((name) => version > 1 || name !== "changes").sort(),
    // What a version lacks is undefined, and so leaves its digest as it was.
    hasSwitches: applyRulesOf(version).hasSwitches || undefined,
    hasTemporaryObjects: applyRulesOf(version).hasTemporaryObjects,
    addedSql: applyRulesOf(version).hasAddedSql && [...ADDED_FUNCTIONS, ...ADDED_MODULES],
    laterFunctions: applyRulesOf(version).hasLaterFunctions && LATER_FUNCTIONS,
    sqliteVersion: applyRulesOf(version).sqliteVersion,
    heldValues: version > 1 ? [...HELD_VALUES].map(String) : undefined,
  };
}

/** The digest of each apply version, from version 1 on. */
const DIGESTS = [
  "1e454e9695e6",
  "61902dcfe4fb",
  "281493684a6e",
  "838e73d8f0f2",
  "b9d65eae51c0",
  "a4a6b4ae6532",
  "9b05c03c9755",
  "2bc4434e8d21",
  "29f8a6f15de9",
];

/** The digest that Dust 0.1.0 puts into its build fingerprint, and its limits that are gone. */
const RELEASED_DIGEST = "01ffc6b24c3d";
const RELEASED_STEPS = {
  FAILURE_STEPS: 500,
  HARD_LIMIT_FACTOR: 4,
  PARAMETER_STEPS: 8,
  SCHEMA_STEPS: 5000,
  STEPS_PER_TIMEOUT_MS: 10_000,
  TIMEOUT_STEPS_MIN: 1_000_000,
};

const TIMEOUTS_MS = [0, 1, 100, 101, 5_000, 10_000, 3_600_000];
const SOFT_LIMITS = [100_000, limits.SOFT_LIMIT_STEPS_DEFAULT];
const SETTINGS = TIMEOUTS_MS.flatMap((ms) => SOFT_LIMITS.map((steps) => [ms, steps] as const));
const VERSIONS = Array.from({ length: APPLY_VERSION }, (_, at) => at + 1);

/** The order of object properties does not affect it. */
function digestOf(rules: unknown): string {
  const text = JSON.stringify(rules, (_, value: unknown) => {
    if (value === null || typeof value !== "object" || Array.isArray(value)) return value;
    return Object.fromEntries(Object.entries(value).sort(([one], [other]) => one < other ? -1 : 1));
  });
  return createHash("sha256").update(text).digest("hex").slice(0, 12);
}

Deno.test("No replicated limit, policy rule or overridden function changes without a new apply version (F3, S30)", () => {
  const digests = VERSIONS.map((version) => {
    // These two are younger than the digests of their versions.
    const { hasAlterColumn = false, defersKeysWhenRun = false, ...rules } = applyRulesOf(version);
    deepStrictEqual([hasAlterColumn, defersKeysWhenRun], [version >= 2, version >= 5]);
    const longWrite = SETTINGS.map((settings) => rules.longWrite(...settings));
    return digestOf({ ...rules, ...policyOf(version), longWrite });
  });
  deepStrictEqual(
    digests,
    DIGESTS,
    `The digests of the apply versions are now ${digests.join(", ")}. A changed rule would apply ` +
      "entries of existing logs differently. Make it a field of ApplyRules (apply_rules.ts) that " +
      "keeps its old value in the existing versions, and add an apply version and a feature " +
      "level for the new value. Only then update DIGESTS.",
  );
});

Deno.test("Apply version 1 has the limits, the policy and the overridden functions of Dust 0.1.0 (F3)", () => {
  const released = { applyVersion: 1, revision: 4, limits: { ...limits, ...RELEASED_STEPS } };
  strictEqual(
    digestOf({ ...policyOf(1), ...released }),
    RELEASED_DIGEST,
    "Version 1 must keep the released values. If one has moved to ApplyRules, read it from there.",
  );
});

Deno.test("Apply version 1 aborts only what Dust 0.1.0 cannot have committed without a decision (F3, A4)", () => {
  const { HARD_LIMIT_FACTOR, STEPS_PER_TIMEOUT_MS, TIMEOUT_STEPS_MIN } = RELEASED_STEPS;
  for (const [timeoutMs, softLimitSteps] of SETTINGS) {
    const byTimeout = Math.max(timeoutMs * STEPS_PER_TIMEOUT_MS, TIMEOUT_STEPS_MIN);
    const releasedSteps = timeoutMs === 0 ? softLimitSteps : Math.min(softLimitSteps, byTimeout);
    const { decision, abort } = applyRulesOf(1).longWrite(timeoutMs, softLimitSteps);
    ok(decision.steps <= releasedSteps);
    strictEqual(abort.steps, releasedSteps * HARD_LIMIT_FACTOR);
  }
});

Deno.test("Every apply version keeps a margin between a long write and an abortable one (A4)", () => {
  for (const version of VERSIONS) {
    for (const settings of SETTINGS) {
      const { decision, abort } = applyRulesOf(version).longWrite(...settings);
      ok(abort.steps >= 4 * decision.steps && abort.cpuMs >= 30 * decision.ms, `${version}`);
    }
  }
});

Deno.test("Every apply version has rules, and the newest feature level selects the newest (F3)", () => {
  deepStrictEqual(VERSIONS.map((version) => applyRulesOf(version).version), VERSIONS);
  throws(() => applyRulesOf(APPLY_VERSION + 1), /unknown apply version/);
  deepStrictEqual([applyVersionAt(1), applyVersionAt(FEATURE_LEVEL)], [1, APPLY_VERSION]);
});
