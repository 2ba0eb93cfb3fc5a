/**
 * Parses the `--auth` file, a JSON array of users in rqlite's format. Any mistake in it is an
 * error, because guessing the intent could grant unintended access:
 *
 *   [{"username": "bob", "password": "secret", "perms": ["all"]},
 *    {"username": "*", "perms": ["status"]}]
 *
 * The user `*` stands for all clients and has no password. Other passwords are plain text or bcrypt
 * hashes.
 *
 * Invariant: no error message quotes the file, which contains passwords. The messages of
 * `JSON.parse` do quote it, so they are never shown.
 */
import { FatalError } from "../base/errors.ts";
import { impliedBy, isPermission, type Permission, PERMISSIONS } from "./permission.ts";

/** One entry of the file. */
export interface User {
  readonly name: string;
  readonly secret: Secret;
  readonly permissions: ReadonlySet<Permission>;
}

/** What a password is compared with. */
export type Secret =
  | { readonly kind: "none" }
  | { readonly kind: "plain"; readonly password: string }
  | { readonly kind: "hash"; readonly hash: string };

/** The user name that stands for all clients, including unauthenticated ones. */
export const ALL_USERS = "*";

/** Maximum number of characters in a user name or password. */
const TEXT_LENGTH_MAX = 255;

const HASH = /^\$2[aby]\$(\d\d)\$[./A-Za-z0-9]{53}$/;

/** Accepted bcrypt costs. Each step doubles the time; a cost of 16 takes several seconds. */
const HASH_COST = { min: 4, max: 16 } as const;

/** A colon would end the name in an `Authorization` header. */
export function isUserName(text: string): boolean {
  return text !== "" && !text.includes(":") && text.length <= TEXT_LENGTH_MAX;
}

/** Returns the text of the file, without a byte order mark. @throws {FatalError} (1) */
export function decodeUsers(bytes: Uint8Array, path: string): string {
  try {
    return new TextDecoder("utf-8", { fatal: true }).decode(bytes);
  } catch (cause) {
    throw new FatalError(1, `Cannot use ${path}: it is not UTF-8 text; save it as UTF-8`, {
      cause,
    });
  }
}

/**
 * Parses the text of the file.
 * @throws {FatalError} (1) naming the file and the position of the error.
 */
export function parseUsers(text: string, path: string): readonly User[] {
  const refuse = (reason: string): FatalError => new FatalError(1, `Cannot use ${path}: ${reason}`);
  if (text.trim() === "") throw refuse("it is empty");
  const entries = parseJson(text, refuse);
  if (!Array.isArray(entries)) {
    throw refuse('it must be a JSON array of {"username", "password", "perms"}');
  }
  if (entries.length === 0) throw refuse("it defines no users, so every request would be refused");
  const users = new Map<string, User>();
  for (const [at, entry] of entries.entries()) {
    const user = userOf(entry, (reason) => refuse(`entry ${at + 1}: ${reason}`));
    const label = JSON.stringify(user.name);
    if (users.has(user.name)) throw refuse(`entry ${at + 1}: ${label} is defined twice`);
    users.set(user.name, user);
  }
  return [...users.values()];
}

type Refuse = (reason: string) => FatalError;

function userOf(entry: unknown, refuse: Refuse): User {
  if (typeof entry !== "object" || entry === null || Array.isArray(entry)) {
    throw refuse('it must be an object {"username", "password", "perms"}');
  }
  const { username: name, password, perms }: Readonly<Record<string, unknown>> = { ...entry };
  if (typeof name !== "string") throw refuse('"username" is missing or not a string');
  if (!isUserName(name)) {
    throw refuse(`"username" must have 1 to ${TEXT_LENGTH_MAX} characters and no colon`);
  }
  const refuseUser: Refuse = (reason) => refuse(`user ${JSON.stringify(name)}: ${reason}`);
  return {
    name,
    secret: secretOf({ name, password }, refuseUser),
    permissions: permissionsOf(perms, refuseUser),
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

function parseJson(text: string, refuse: Refuse): unknown {
  try {
    return JSON.parse(text);
  } catch (error) {
    if (!(error instanceof SyntaxError)) throw error;
    if (error.message.includes("end of JSON")) throw refuse("unexpected end of JSON");
    throw refuse(`invalid JSON${describePosition(text, error.message)}`);
  }
}

/**
 * Describes the position of a JSON syntax error. Deno's message contains either line and column or
 * the text surrounding the error.
 */
function describePosition(text: string, message: string): string {
  const place = /line (\d+) column (\d+)/.exec(message);
  if (place !== null) return ` at line ${place[1]}, column ${place[2]}`;
  const around = /, (?:\.\.\.)?"(.*)"(?:\.\.\.)? is not valid JSON$/s.exec(message)?.[1];
  const at = around === undefined ? -1 : text.indexOf(around);
  return at < 0 ? "" : ` near line ${text.slice(0, at).split("\n").length}`;
}
