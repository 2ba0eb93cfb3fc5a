/** `dust shell` alone. Scripts start it often, and V8 takes long to read the whole program. */
import { runProcess } from "../../src/cli/run_process.ts";
import { shell } from "../../src/cli/shell/shell.ts";

await runProcess(({ argv, environment }) => shell(argv.slice(1), environment));
