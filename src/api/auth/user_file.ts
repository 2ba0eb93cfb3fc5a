/**
 * Parses the `--auth` file, a JSON array of users in rqlite's format. An invalid entry is an
 * error, because guessing the intent could grant unintended access:
 *
 *   [{"username": "bob", "password": "secret", "perms": ["all"]},
 *    {"username": "*", "perms": ["status"]}]
 *
 * The user `*` stands for all clients and has no password. Other passwords are plain text or bcrypt
 * hashes.
 *
 * Invariant: no error message quotes the file, which contains passwords.
 */
import { FatalError } from "../../base/errors/errors.ts";
import { nameProblem } from "../../base/names/named_database.ts";
import {
  InvalidSettingsError,
  type JsonFields,
  parseSettings,
  type SettingsFile,
} from "../../base/formats/settings_file.ts";
import { decodeText } from "../../base/formats/file_text.ts";
import {
  DATA_PERMISSIONS,
  impliedBy,
  isPermission,
  type Permission,
  PERMISSIONS,
} from "./permission.ts";
import { ANY } from "./token_claims.ts";

/** One entry of the file. */
export interface User {
  readonly name: string;
  readonly secret: Secret;
  /** For the cluster and its default database. */
  readonly permissions: ReadonlySet<Permission>;
  /** For named databases, by name. `*` stands for those that are not listed. */
  readonly databases?: ReadonlyMap<string, ReadonlySet<Permission>>;
  /** The database of its requests that name none. */
  readonly home?: string;
  /** Set on the user `*` that stands in for a file that has become invalid. */
  readonly isFileInvalid?: true;
}

/** What a password is compared with. */
export type Secret =
  | { readonly kind: "none" }
  | { readonly kind: "plain"; readonly password: string }
  | { readonly kind: "hash"; readonly hash: string };

/** The user name that stands for all clients, including unauthenticated ones. */
export const ALL_USERS = "*";

/** The keys of an entry. */
export const USER_KEYS = ["username", "password", "perms", "databases", "home_database"];

/** Maximum number of characters in a user name or password. */
const TEXT_LENGTH_MAX = 255;

const HASH = /^\$2[aby]\$(\d\d)\$[./A-Za-z0-9]{53}$/;

/** Accepted bcrypt costs. Each step doubles the time; a cost of 16 takes several seconds. */
const HASH_COST = { min: 4, max: 16 } as const;

/** A colon would end the name in an `Authorization` header. */
export function isUserName(text: string): boolean {
  return text !== "" && !text.includes(":") && text.length <= TEXT_LENGTH_MAX;
}

/** Returns the text of the file. Invalid UTF-8 would change a password. @throws {FatalError} */
export function decodeUsers(bytes: Uint8Array, path: string): string {
  const { text, fault } = decodeText(bytes);
  if (fault !== undefined) throw new FatalError(1, `Cannot use ${path}: it ${fault}`);
  return text;
}

/**
 * Parses the text of the file. Variables are not expanded: a hash contains `$`.
 * @throws {FatalError} naming the file and the position of the error.
 */
export function parseUsers(
  text: string,
  path: string,
  warn: (message: string) => void = () => undefined,
): readonly User[] {
  return parseSettings({ subject: path, content: text, warn }, usersOf);
}

function usersOf(file: SettingsFile): readonly User[] {
  const refuse: Refuse = (reason) => new InvalidSettingsError(reason);
  const entries = file.json;
  if (!Array.isArray(entries)) {
    throw refuse('it must be a JSON array of {"username", "password", "perms"}');
  }
  if (entries.length === 0) throw refuse("it defines no users, so every request would be refused");
  const users = new Map<string, User>();
  for (const [at, entry] of entries.entries()) {
    const place = `entry ${at + 1}`;
    const fields = file.fields(entry, place, USER_KEYS);
    const user = userOf(fields, (reason) => refuse(`${place}: ${reason}`));
    const label = JSON.stringify(user.name);
    if (users.has(user.name)) throw refuse(`${place}: ${label} is defined twice`);
    if (
      user.secret.kind === "plain" && HASH.test(user.secret.password.replace(/^[^:]*:/, "").trim())
    ) {
      file.warn(
        `the password of ${label} is used as plain text, although it contains a bcrypt hash; ` +
          "remove the name and colon that htpasswd prints before the hash, and any white space",
      );
    }
    users.set(user.name, user);
  }
  return [...users.values()];
}

type Refuse = (reason: string) => InvalidSettingsError;

function userOf(
  { username: name, password, perms, databases, home_database: home }: JsonFields,
  refuse: Refuse,
): User {
  if (typeof name !== "string") throw refuse('"username" is missing or not a string');
  if (!isUserName(name)) {
    throw refuse(`"username" must have 1 to ${TEXT_LENGTH_MAX} characters and no colon`);
  }
  const refuseUser: Refuse = (reason) => refuse(`user ${JSON.stringify(name)}: ${reason}`);
  return {
    name,
    secret: secretOf({ name, password }, refuseUser),
    permissions: permissionsOf(perms, refuseUser),
    ...databases !== undefined && { databases: databasesOf(databases, refuseUser) },
    ...home !== undefined && { home: homeOf({ name, home }, refuseUser) },
  };
}

function secretOf(
  { name, password }: { readonly name: string; readonly password: unknown },
  refuse: Refuse,
): Secret {
  if (name === ALL_USERS) {
    if (password === undefined || password === "") return { kind: "none" };
    throw refuse("this user stands for all clients and must not have a password");
  }
  if (typeof password !== "string") throw refuse('"password" is missing or not a string');
  if (password === "" || password.length > TEXT_LENGTH_MAX) {
    throw refuse(`"password" must have 1 to ${TEXT_LENGTH_MAX} characters`);
  }
  const cost = HASH.exec(password)?.[1];
  if (cost === undefined) return { kind: "plain", password };
  if (Number(cost) < HASH_COST.min || Number(cost) > HASH_COST.max) {
    throw refuse(`the bcrypt cost is ${cost}, but must be ${HASH_COST.min} to ${HASH_COST.max}`);
  }
  return { kind: "hash", hash: password };
}

function permissionsOf(perms: unknown, refuse: Refuse): ReadonlySet<Permission> {
  if (!Array.isArray(perms)) throw refuse('"perms" is missing or not an array');
  const unknown = perms.find((each) => !isPermission(each));
  if (unknown !== undefined) {
    const known = PERMISSIONS.join(", ");
    throw refuse(`unknown permission ${JSON.stringify(unknown)}: valid permissions are ${known}`);
  }
  return impliedBy(perms);
}

function databasesOf(databases: unknown, refuse: Refuse): Required<User>["databases"] {
  const wrong = (): InvalidSettingsError =>
    refuse(
      '"databases" must be like {"acme": ["query"]}, with all, query, execute, load, backup or optimize',
    );
  if (typeof databases !== "object" || databases === null || Array.isArray(databases)) {
    throw wrong();
  }
  return new Map(
    Object.entries(databases).map(([name, given]) => {
      const problem = name === ANY ? undefined : nameProblem(name);
      if (problem !== undefined) throw refuse(`"databases": ${problem}`);
      const isValid = Array.isArray(given) &&
        given.every((each) =>
          each === "all" || isPermission(each) && DATA_PERMISSIONS.includes(each)
        );
      if (!isValid) throw wrong();
      return [name, impliedBy(given.includes("all") ? DATA_PERMISSIONS : given)];
    }),
  );
}

function homeOf(
  { name, home }: { readonly name: string; readonly home: unknown },
  refuse: Refuse,
): string {
  if (name === ALL_USERS) throw refuse('this user cannot have a "home_database"');
  const problem = nameProblem(typeof home === "string" ? home : "");
  if (problem !== undefined) throw refuse(`"home_database": ${problem}`);
  return String(home);
}
