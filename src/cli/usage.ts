/**
 * `dust --help`: the list of commands, followed by the flags of `serve`, which most users are
 * looking for. The other commands have their own help.
 */
import { serveHelp } from "../config/config.ts";

const COMMANDS = `Dust: a replicated SQL database in one executable.

  dust [serve] [flags] DATA_DIR    Run a node
  dust shell [options]             Open an SQL shell on a running node
  dust bench [options]             Benchmark a running node
  dust check DATA_DIR              Verify the data of a stopped node (read-only)
  dust recover DATA_DIR...         Recover a cluster that has permanently lost its quorum
  dust --version                   Print the version

Each command has its own help, for example: dust shell --help, dust check --help.
`;

/** The whole text, ending in a newline. */
export function usage(): string {
  return `${COMMANDS}\n${serveHelp()}`;
}
