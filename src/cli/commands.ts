/**
 * The table of commands, and the rule that tells a command from a data directory. Commands are
 * imported lazily, so that a client does not load the database.
 */
import { closestWord } from "../base/messages/spelling.ts";

/** Runs a command with the arguments that follow its name. @returns the exit status. */
type Run = (
  argv: readonly string[],
  environment: Readonly<Record<string, string>>,
) => Promise<number> | number;

export interface Command {
  /** The command line and its description, for `dust --help`. */
  readonly usage: string;
  readonly summary: string;
  readonly load: () => Promise<Run>;
  /**
   * If the name is the only argument and this path is an existing directory, the name is a data
   * directory. Every new command needs it, because `dust NAME` used to start a node.
   */
  readonly unlessDirectory?: string;
  /** The name alone is a data directory even before that exists, because scripts are likely to use it. */
  readonly isOnlyWithArguments?: boolean;
}

const SERVE: Command = {
  usage: "[serve] [flags] DATA_DIR",
  summary: "Run a node",
  load: async () => (await import("./serve.ts")).serve,
};

/** The commands by name, in the order of `dust --help`. */
export const COMMANDS: ReadonlyMap<string | undefined, Command> = new Map(Object.entries(
  {
    serve: SERVE,
    shell: {
      usage: "shell [options]",
      summary: "Open an SQL shell on a running node",
      load: async () => (await import("./shell/shell.ts")).shell,
    },
    status: {
      usage: "status [options]",
      summary: "Show whether a node is ready, and the members of its cluster",
      load: async () => (await import("./status.ts")).status,
      unlessDirectory: "status",
    },
    activity: {
      usage: "activity [options]",
      summary: "List the running queries, writes and transactions, or cancel one",
      load: async () => (await import("./activity.ts")).activity,
      unlessDirectory: "activity",
    },
    // Users keep backups in folders of these three names, so only a node's log makes a data directory.
    backup: {
      usage: "backup [options] FILE",
      summary: "Save a verified backup of a running node",
      load: async () => (await import("./backup.ts")).backup,
      unlessDirectory: "backup/log",
    },
    restore: {
      usage: "restore [options] FILE",
      summary: "Load a backup, or a moment of a history (--from), through a running node",
      load: async () => (await import("./restore.ts")).restore,
      unlessDirectory: "restore/log",
    },
    history: {
      usage: "history SOURCE [options]",
      summary: "List the writes in a history, and the moments that can be restored",
      load: async () => (await import("./history/history.ts")).history,
      unlessDirectory: "history/log",
    },
    undo: {
      usage: "undo INDEX --from SOURCE",
      summary: "Reverse one write of a history, and keep the later ones",
      load: async () => (await import("./undo/undo.ts")).undo,
      unlessDirectory: "undo",
    },
    migrate: {
      usage: "migrate [options] DIR",
      summary: "Apply the pending SQL migrations of a folder",
      load: async () => (await import("./migrate.ts")).migrate,
      unlessDirectory: "migrate",
    },
    db: {
      usage: "db COMMAND [NAME]",
      summary: "Create, fork, list, configure or drop databases",
      load: async () => (await import("./db.ts")).db,
      isOnlyWithArguments: true,
    },
    bench: {
      usage: "bench [options]",
      summary: "Benchmark a running node",
      load: async () => (await import("./bench/bench.ts")).bench,
    },
    cert: {
      usage: "cert DIR NAME...",
      summary: "Create or renew the certificates of nodes",
      load: async () => (await import("./cert/cert.ts")).cert,
      unlessDirectory: "cert",
    },
    user: {
      usage: "user FILE NAME",
      summary: "Add or change a user",
      load: async () => (await import("./user/user.ts")).user,
      unlessDirectory: "user",
    },
    token: {
      usage: "token DIR",
      summary: "Sign a token for clients, and create the key pair",
      load: async () => (await import("./token.ts")).token,
      unlessDirectory: "token",
    },
    check: {
      usage: "check DATA_DIR",
      summary: "Verify the data of a stopped node (read-only)",
      load: async () => (await import("./check.ts")).check,
    },
    recover: {
      usage: "recover DATA_DIR...",
      summary: "Recover a cluster that has permanently lost its quorum",
      load: async () => (await import("./recover.ts")).recover,
    },
  } satisfies Record<string, Command>,
));

/** Picks the command and its arguments. A flag or a path implies `serve`, as with rqlited. */
export function selectCommand(
  argv: readonly string[],
): { readonly command: Command; readonly argv: readonly string[] } {
  const [first, ...rest] = argv;
  const command = COMMANDS.get(first);
  // Further arguments always mean the command; `dust serve` takes flags after such a directory.
  const path = rest.length === 0 ? command?.unlessDirectory : undefined;
  const isDataDirectory = path !== undefined && isDirectory(path) ||
    rest.length === 0 && command?.isOnlyWithArguments === true;
  return command === undefined || isDataDirectory
    ? { command: SERVE, argv }
    : { command, argv: rest };
}

/**
 * What to tell a user whose first word may be meant as a command, but is none. A word alone starts a
 * node all the same, because a script may mean that directory.
 */
export function unknownCommand(
  argv: readonly string[],
): { readonly text: string; readonly isFatal: boolean } | undefined {
  const [word = "", ...rest] = argv;
  if (COMMANDS.has(word) || !/^[a-z][\w-]*$/i.test(word)) return undefined;
  const names = [...COMMANDS.keys()].filter((name) => name !== undefined).filter((name) =>
    name !== "db"
  );
  const meant = closestWord(word.toLowerCase(), [...names, "help", "version"]);
  const advice = meant === undefined
    ? "dust --help lists the commands. A node's data directory goes after its flags"
    : `did you mean dust ${meant}?`;
  const text = `No such command: dust ${word}; ${advice}`;
  // A mistyped command with options must not start a node.
  if (rest.length > 0) return { text, isFatal: true };
  if (meant === undefined || /[^a-z]/i.test(word) || isDirectory(word)) return undefined;
  const start = `Starting a node with the new data directory ./${word}; Ctrl-C stops it.`;
  return { text: `${text} ${start}`, isFatal: false };
}

function isDirectory(path: string): boolean {
  try {
    return Deno.statSync(path).isDirectory;
  } catch (error) {
    // Cron and sudo often run a command in a directory that its user cannot read.
    const { NotFound, NotADirectory, PermissionDenied } = Deno.errors;
    if ([NotFound, NotADirectory, PermissionDenied].some((kind) => error instanceof kind)) {
      return false;
    }
    throw error;
  }
}
