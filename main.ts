/**
 * The entry point: picks a command (src/cli/commands.ts) from the arguments, runs it and exits with
 * its status.
 */
import { selectCommand, unknownCommand } from "./src/cli/commands.ts";
import { print } from "./src/cli/print.ts";
import { type Invocation, runProcess } from "./src/cli/run_process.ts";

/**
 * Words that users may try as commands, with a hint. They must not be taken for data directories.
 */
const COMMAND_HINTS: ReadonlyMap<string | undefined, string> = new Map([
  ["boot", "use dust restore FILE"],
]);

async function run({ argv, environment }: Invocation): Promise<number> {
  const [first] = argv;
  switch (first) {
    case "--help":
    case "-help":
    case "-h":
    case "help": {
      const { usage } = await import("./src/cli/usage.ts");
      return print(Deno.stdout, usage());
    }
    case "--version":
    case "-version":
    case "version": {
      const { processVersion } = await import("./src/cli/version.ts");
      return print(Deno.stderr, `${processVersion()}\n`);
    }
    default: {
      const instead = COMMAND_HINTS.get(first);
      if (instead !== undefined) {
        const text = `No such command: dust ${first}; ${instead}`;
        return print(Deno.stderr, `${text} (for a data directory of that name: ./${first})\n`, 2);
      }
      const unknown = unknownCommand(argv);
      if (unknown !== undefined) print(Deno.stderr, `${unknown.text}\n`);
      if (unknown?.isFatal) return 2;
      const selected = selectCommand(argv);
      const runCommand = await selected.command.load();
      return await runCommand(selected.argv, environment);
    }
  }
}

if (import.meta.main) await runProcess(run);
