/** Prepares the process for a command, runs it and exits with its status. */
import { crash } from "../server/process/crash.ts";
import { platformRefusal } from "../base/os/deno_platform.ts";
import { bypassProxyForLoopback } from "../base/os/deno_proxy.ts";
import { raiseOpenFilesLimit } from "../base/os/deno_sockets.ts";
import { print } from "./print.ts";

/** The oldest Deno with all the HTTP/2 features that the peer transport needs. */
const DENO_VERSION_MIN = [2, 9] as const;

export interface Invocation {
  readonly argv: readonly string[];
  readonly environment: Readonly<Record<string, string>>;
}

export async function runProcess(run: (invocation: Invocation) => Promise<number>): Promise<void> {
  if (isOldDeno()) {
    print(
      Deno.stderr,
      `Dust needs Deno ${
        DENO_VERSION_MIN.join(".")
      } or newer, and this is Deno ${Deno.version.deno}\n`,
    );
    Deno.exit(1);
  }
  const refusal = platformRefusal();
  if (refusal !== undefined) Deno.exit(print(Deno.stderr, `${refusal}\n`, 1));
  const environment = Deno.env.toObject();
  // Time zones differ between machines, and replicas must compute identical results.
  Deno.env.set("TZ", "UTC");
  bypassProxyForLoopback();
  raiseOpenFilesLimit();
  addEventListener("error", (event) => crash(event.error));
  addEventListener("unhandledrejection", (event) => crash(event.reason));
  try {
    Deno.exit(await run({ argv: withoutDashes(Deno.args), environment }));
  } catch (error) {
    crash(error);
  }
}

/**
 * Removes the `--` that `deno task start -- --on-disk` passes through. Otherwise the flag after it
 * would be parsed as the data directory.
 */
function withoutDashes(argv: readonly string[]): readonly string[] {
  const [first, second] = argv;
  if (first === "--") return argv.slice(1);
  return second === "--" && first?.startsWith("-") === false ? argv.toSpliced(1, 1) : argv;
}

function isOldDeno(): boolean {
  const [major = 0, minor = 0] = Deno.version.deno.split(".").map(Number);
  const [majorMin, minorMin] = DENO_VERSION_MIN;
  return major < majorMin || (major === majorMin && minor < minorMin);
}
