/**
 * Builds the commands that messages suggest. Users paste them, so each must reach the node, the
 * database and the history of the command or page that suggests it. None contains credentials.
 */
import { shellWord } from "./shell_word.ts";

/** Values by the flag's name. An empty or false one is left out. */
type Flags = Readonly<Record<string, string | boolean | readonly string[] | undefined>>;

export interface CommandTarget {
  /** Undefined if the user has selected none. */
  readonly database?: string | undefined;
  /** The flags that reach the node. */
  readonly node?: Flags;
  /** With it, `restore` reads this history instead of a file. */
  readonly history?: {
    readonly from: string;
    readonly cluster?: string;
    readonly identity?: string;
    readonly "extensions-path"?: readonly string[];
  };
}

/** Returns a line for a POSIX shell. `flags` and `path` are the command's own. */
export function suggestedCommand(
  name: "backup" | "history" | "restore",
  { database: db, node, history }: CommandTarget,
  { flags, path }: { readonly flags?: Flags; readonly path?: string } = {},
): string {
  const { from, cluster, identity, "extensions-path": extensions } = history ?? {};
  const words = name === "history"
    ? [operand(from ?? "SOURCE"), ...flagWords({ cluster, identity, db })]
    : flagWords({ ...node, db, from, cluster, identity, "extensions-path": extensions });
  const last = path === undefined ? [] : [operand(path)];
  return ["dust", name, ...words, ...flagWords(flags ?? {}), ...last].map(shellWord).join(" ");
}

function flagWords(flags: Flags): string[] {
  return Object.entries(flags).flatMap(([name, value = ""]) => {
    if (typeof value === "boolean") return value ? [`--${name}`] : [];
    return value.length === 0 ? [] : [`--${name}`, String(value)];
  });
}

/** Keeps a path from being read as a flag. */
function operand(path: string): string {
  return /^-./.test(path) ? `./${path}` : path;
}
