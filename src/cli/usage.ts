/**
 * `dust --help`: the list of commands, followed by the flags of `serve`, which most users are
 * looking for. The other commands have their own help.
 */
import { serveHelp } from "../config/config.ts";
import { COMMANDS } from "./commands.ts";

/** The whole text, ending in a newline. */
export function usage(): string {
  const lines = [...COMMANDS.values(), { usage: "--version", summary: "Print the version" }]
    .map(({ usage, summary }) => `  dust ${usage.padEnd(27)} ${summary}\n`);
  return `Dust: a replicated SQL database in one executable.

${lines.join("")}
Each command has its own help, for example: dust shell --help, dust check --help.

${serveHelp()}`;
}
