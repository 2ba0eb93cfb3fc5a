/** Runs the programs that build the executable and its packages. */
import { BuildError, PROJECT } from "./parts.ts";

/**
 * Runs a program in the project and returns one of its streams, by default standard output.
 * @throws {BuildError} if it is missing or fails.
 */
export async function runTool(
  program: string,
  args: readonly string[],
  { env = {}, stream = "stdout" }: {
    readonly env?: Readonly<Record<string, string>>;
    readonly stream?: "stdout" | "stderr";
  } = {},
): Promise<string> {
  const options = { args: [...args], cwd: PROJECT, env: { ...env, NO_COLOR: "1" } };
  let output: Deno.CommandOutput;
  try {
    output = await new Deno.Command(program, { ...options, stdin: "null" }).output();
  } catch (error) {
    throw new BuildError(`cannot run ${program}: ${reasonOf(error)}`);
  }
  const decoder = new TextDecoder();
  if (output.success) return decoder.decode(output[stream]);
  const text = decoder.decode(output.stderr).trim() || (output.signal ?? `status ${output.code}`);
  throw new BuildError(`${program} failed: ${text}`);
}

/** The operating system's words in an error of Deno, such as "Permission denied". */
export function reasonOf(error: unknown): string {
  if (error instanceof Deno.errors.NotFound) return "No such file or directory";
  const message = error instanceof Error ? error.message : String(error);
  return /([^:]+) \(os error \d+\)/.exec(message)?.[1]?.trim() ?? message;
}
