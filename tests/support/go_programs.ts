/** Builds published Go programs for tests. */
import { findMissingToolchain } from "./toolchains.ts";

const INSTALL_MS_MAX = 600_000;

/** Uses Go's caches, because a first build takes minutes. @returns the reason if it fails. */
export async function installGoProgram(
  program: string,
  { folder, tags = "" }: { readonly folder: string; readonly tags?: string },
): Promise<string | undefined> {
  const missing = findMissingToolchain("go");
  if (missing !== undefined) return missing;
  const { success, stderr } = await new Deno.Command("go", {
    // Without optimization and debug data, the build takes half the time.
    args: [
      "install",
      "-gcflags=all=-N -l -dwarf=false",
      "-ldflags=-s -w",
      `-tags=${tags}`,
      program,
    ],
    env: { GOBIN: folder, CGO_ENABLED: "0", GOGC: "400" },
    signal: AbortSignal.timeout(INSTALL_MS_MAX),
  }).output();
  const lastLine = new TextDecoder().decode(stderr).trim().split("\n").at(-1);
  return success ? undefined : `cannot install ${program}: ${lastLine}`;
}
