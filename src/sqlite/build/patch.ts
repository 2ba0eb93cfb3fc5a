/**
 * An edit of SQLite's source, and how edits are made. The edits themselves are in pinned_build.ts and in the files that
 * it names. Invariant: each finds its place exactly once, so that an update of SQLite must look at all of them again.
 */
import { FatalError } from "../../base/errors.ts";

/** One edit of the amalgamation: `before` must stand in it exactly once. */
export interface Patch {
  readonly name: string;
  readonly before: string;
  readonly after: string;
}

/** The source with all edits made, in their order. @throws {FatalError} when a patch's site is missing or ambiguous. */
export function applyPatches(source: string, patches: readonly Patch[]): string {
  let text = source;
  for (const patch of patches) {
    const at = text.indexOf(patch.before);
    const count = at < 0 ? 0 : text.indexOf(patch.before, at + 1) < 0 ? 1 : 2;
    if (count !== 1) {
      const found = count === 0 ? "not found" : "found more than once";
      throw new FatalError(1, `Cannot patch SQLite: the site of "${patch.name}" was ${found}`);
    }
    text = text.slice(0, at) + patch.after + text.slice(at + patch.before.length);
  }
  return text;
}
