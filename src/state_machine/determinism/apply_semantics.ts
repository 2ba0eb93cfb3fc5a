/**
 * A digest of everything besides SQLite itself that determines how this build applies an entry: the
 * limits in replicated_limits.ts, the policy for functions, pragmas, modules and actions, the
 * overridden functions, and the apply version.
 *
 * Nodes compare it in the handshake as part of the build fingerprint (Q16). If it differs, the same
 * entry can give different results, so no flag overrides a mismatch.
 */
import { createHash } from "node:crypto";
import { APPLY_VERSION, ELAPSED_MS_MAX } from "../../command/command_format.ts";
import { OVERRIDDEN_FUNCTIONS } from "./deterministic_functions.ts";
import * as limits from "./replicated_limits.ts";
import {
  ACTION_RULES,
  ALLOWED_MODULES,
  FUNCTION_RULES,
  LOCAL_MODULES,
  PRAGMA_RULES,
} from "../sql/sql_policy.ts";

const DIGEST_LENGTH = 12;

/** Increment when an entry's result changes in a way that no other input of the digest shows. */
const REVISION = 4;

/** The inputs of the digest. Property names are hashed too. */
export const APPLY_SEMANTICS: Readonly<Record<string, unknown>> = {
  applyVersion: APPLY_VERSION,
  revision: REVISION,
  elapsedMsMax: ELAPSED_MS_MAX,
  // Includes every export, so that a new limit cannot be forgotten.
  limits: { ...limits },
  functions: Object.fromEntries(FUNCTION_RULES),
  pragmas: Object.fromEntries(PRAGMA_RULES),
  actions: ACTION_RULES,
  allowedModules: [...ALLOWED_MODULES].sort(),
  localModules: [...LOCAL_MODULES].sort(),
  replaced: [...OVERRIDDEN_FUNCTIONS].sort(),
};

/** Returns 12 hexadecimal digits. The order of object properties does not affect them. */
export function applySemanticsDigest(
  meaning: Readonly<Record<string, unknown>> = APPLY_SEMANTICS,
): string {
  const text = JSON.stringify(meaning, (_, value: unknown) => sortedByName(value));
  return createHash("sha256").update(text).digest("hex").slice(0, DIGEST_LENGTH);
}

function sortedByName(value: unknown): unknown {
  if (value === null || typeof value !== "object" || Array.isArray(value)) return value;
  const entries = Object.entries(value);
  return Object.fromEntries(entries.sort(([one], [other]) => one < other ? -1 : 1));
}
