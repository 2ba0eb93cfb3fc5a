/**
 * Finds the recorded releases: every folder beside this file is one, written by make_fixtures.ts.
 */
import { ok } from "node:assert/strict";
import { fileURLToPath } from "node:url";

/** The folder that holds the fixtures and the recorded interface of a release. */
export function releaseFolder(release: string): string {
  return fileURLToPath(new URL(release, import.meta.url));
}

/** The names of all recorded releases. Fails if there is none, so that no test passes vacuously. */
export function releases(): string[] {
  const entries = [...Deno.readDirSync(releaseFolder("."))];
  const names = entries.filter(({ isDirectory }) => isDirectory).map(({ name }) => name);
  ok(names.length > 0, "No recorded release found");
  return names.sort();
}

/** Whether the node's cluster has the features of this level, as src/command/feature_level.ts lists them. */
export async function hasLevel(node: { readonly url: string }, level: number): Promise<boolean> {
  const response = await fetch(`${node.url}/status?key=cluster.feature_level`);
  return Number(await response.text()) >= level;
}

export const WITHOUT_HISTORY: readonly string[] = ["25382b2", "7f6cc025"];
