/**
 * Adds, changes or removes one user in the text of an `--auth` file (user_file.ts). Other users and
 * their order are kept; the layout is not.
 */
import { type JsonFields, withKnownKeys } from "../../base/formats/settings_file.ts";
import type { Permission } from "./permission.ts";
import { parseUsers, type User, USER_KEYS } from "./user_file.ts";

/** A part that is undefined stays as it is. */
export interface UserChange {
  readonly name: string;
  readonly hash: string | undefined;
  readonly permissions: readonly Permission[] | undefined;
  /** By the name of a database. Others keep their permissions. */
  readonly databases?: Readonly<Record<string, readonly string[]>> | undefined;
  /** Empty for none. */
  readonly home?: string | undefined;
  readonly isRemoved?: boolean;
}

const NO_USERS = /^\s*(\[\s*\]\s*)?$/;

/** Like `parseUsers`, but the file may be without users so far. @throws {FatalError} (1) */
export function usersBeforeEdit(text: string, path: string): readonly User[] {
  return NO_USERS.test(text) ? [] : parseUsers(text, path);
}

/**
 * Returns the new text, with one line for each user.
 * @throws {FatalError} (1) if a node would reject the old or the new text.
 */
export function editUser(text: string, path: string, change: UserChange): string {
  const { name, hash, permissions, databases, home } = change;
  const given: readonly JsonFields[] = usersBeforeEdit(text, path).length === 0
    ? []
    : JSON.parse(text);
  const entries = given.map((entry) => withKnownKeys(entry, USER_KEYS));
  const at = entries.findIndex(({ username }) => username === name);
  entries[at < 0 ? entries.length : at] = {
    ...entries[at] ?? { username: name },
    ...(hash === undefined ? {} : { password: hash }),
    perms: permissions ?? entries[at]?.perms ?? [],
    ...databases && { databases: { ...Object(entries[at]?.databases), ...databases } },
    ...home !== undefined && { home_database: home || undefined },
  };
  if (change.isRemoved === true) entries.splice(at, 1);
  const edited = `[\n${entries.map((entry) => `  ${JSON.stringify(entry)}`).join(",\n")}\n]\n`;
  parseUsers(edited, path);
  return edited;
}
