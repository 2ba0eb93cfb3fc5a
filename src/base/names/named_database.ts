/** The names and settings of databases. Their limits are replicated, and must not change. */
import { OperatingError } from "../errors/errors.ts";
import { suggestedCommand } from "../messages/suggested_command.ts";

/** libSQL's name for the database that every cluster has. */
export const DEFAULT_NAME = "default";

export const DATABASES_MAX = 20_000;

/** What a list of databases can be sorted by. */
export const DATABASE_ORDERS = ["name", "size", "quota", "requests", "time"] as const;
export type DatabaseOrder = typeof DATABASE_ORDERS[number];

const SHOWN_NAMES_MAX = 20;

/** A client that drops the last segment of its URL sends these in the place of a name. */
export const ROUTE_WORDS: ReadonlySet<string> = new Set(["db", "v1", "v2", "v3", "v3-protobuf"]);

/** The names are keys in the log and in the catalog. */
export interface DatabaseSettings {
  /** The quota; 0 for none. */
  readonly sizeBytesMax: number;
  readonly writeMsMax: number;
  /** A random value that a token must have. A new one revokes all tokens. */
  readonly epoch: string;
  /** Whether a token without an epoch works too. */
  readonly acceptsNameTokens: boolean;
  readonly blocksReads: boolean;
  readonly blocksWrites: boolean;
  readonly blockReason: string;
  /** Whether a drop is refused. */
  readonly isProtected?: boolean;
}

export const INITIAL_SETTINGS: Omit<DatabaseSettings, "epoch"> = {
  sizeBytesMax: 0,
  writeMsMax: 5_000,
  acceptsNameTokens: false,
  blocksReads: false,
  blocksWrites: false,
  blockReason: "",
};

/** @returns why no new database may have this name, if none may. */
export function nameProblem(name: string): string | undefined {
  if (name === DEFAULT_NAME || ROUTE_WORDS.has(name)) {
    return `The database name ${name} is reserved`;
  }
  if (/^[a-z0-9][a-z0-9_-]{0,62}$/.test(name)) return undefined;
  return "A database name has 1 to 63 characters of a-z, 0-9, - and _, and begins with a letter or a digit";
}

export function nameTakenText(name: string): string {
  return `Namespace \`${name}\` already exists`;
}

export function blockedText(what: "Reads" | "Writes", { blockReason }: DatabaseSettings): string {
  return `${what} are blocked in this database${blockReason && `: ${blockReason}`}`;
}

export function healingText(name: string): string {
  return `The database ${name} is damaged or missing on this node, which looks for another member's copy. ` +
    `If there is none, ${restoreAdvice(name)}`;
}

/** Refuses a request that may be tried again. The healing can have ended by the time that this is caught. */
export class HealingError extends OperatingError {
  constructor(name: string) {
    super("quarantined", healingText(name));
  }
}

export function noCopyText(name: string): string {
  return `The database ${name} is damaged or missing, and no running member has a good copy. ` +
    `Start any member that is down, or else ${restoreAdvice(name)}`;
}

/** For a node that cannot start or go on, and so takes no restore. */
export const NEW_DIRECTORY_ADVICE =
  `The database ${DEFAULT_NAME} has no other copy: move the data ` +
  "directory aside, start the node on an empty one, and restore a backup or a history with dust restore";

function restoreAdvice(database: string): string {
  return `restore it with: ${suggestedCommand("restore", { database }, { path: "FILE" })}` +
    " (a history has newer data: give --from HISTORY instead of the file)";
}

/** "the database a" or "the databases a, b", for a message. A long list is cut short. */
export function databasesText(names: readonly string[]): string {
  const more = names.length > SHOWN_NAMES_MAX ? ` and ${names.length - SHOWN_NAMES_MAX} more` : "";
  const shown = names.slice(0, SHOWN_NAMES_MAX).join(", ");
  return `the database${names.length === 1 ? "" : "s"} ${shown}${more}`;
}
