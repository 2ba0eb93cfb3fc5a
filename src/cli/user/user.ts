/**
 * `dust user FILE NAME`: adds a user to an `--auth` file, or changes or removes one. The password is stored as
 * a bcrypt hash. It is never an argument, because other users of the machine can see those.
 */
import { getRounds, hashSync } from "bcryptjs";
import { isPermission, PERMISSIONS } from "../../api/auth/permission.ts";
import { editUser, type UserChange, usersBeforeEdit } from "../../api/auth/user_edit.ts";
import { ALL_USERS, decodeUsers, isUserName, type User } from "../../api/auth/user_file.ts";
import { FatalError } from "../../base/errors/errors.ts";
import { listFlag, switchFlag, textFlag } from "../../config/flag.ts";
import { formatFlags } from "../../config/flag_help.ts";
import { parseFlags } from "../../config/flag_parser.ts";
import { parentPath } from "../../base/os/files/file_system.ts";
import { print } from "../print.ts";
import {
  attempt,
  exists,
  lockFolder,
  PRIVATE_MODE,
  runSetup,
  writeAtomically,
} from "../setup_command.ts";
import { readPassword } from "./password_input.ts";

const HASH_COST_DEFAULT = 10;

const FLAGS = {
  "perms": listFlag({
    group: "User",
    repeat: "is refused",
    placeholder: "PERMISSION,...",
    description:
      "What the user may do in the cluster and its default database. Replaces the permissions " +
      `of an existing user: ${PERMISSIONS.join(", ")}`,
  }),
  "db": listFlag({
    group: "User",
    repeat: "adds",
    placeholder: "NAME,...",
    description:
      "The named databases for --db-perms; '*' stands for all that the user has no entry for",
  }),
  "db-perms": listFlag({
    group: "User",
    repeat: "is refused",
    placeholder: "PERMISSION,...",
    description:
      "What the user may do in those databases: all, query, execute, load, backup, optimize; empty for nothing",
  }),
  "home": textFlag({
    group: "User",
    repeat: "is refused",
    placeholder: "NAME",
    description: "The database of the user's requests that name none; empty for the default one",
  }),
  "remove": switchFlag({ group: "User", description: "Remove the user" }),
  "keep-password": switchFlag({
    group: "User",
    description: "Change only the permissions, without asking for a password",
  }),
} as const;

const USAGE = "Usage: dust user [flags] FILE NAME";

interface Request extends Omit<UserChange, "hash"> {
  readonly path: string;
  readonly keepsPassword: boolean;
}

/** Runs the command. @returns the exit status. */
export async function user(argv: readonly string[]): Promise<number> {
  const wrong = (text: string): number => print(Deno.stderr, `${text}\n${USAGE}\n`, 64);
  const parsed = parseFlags(FLAGS, { argv });
  if (parsed.kind === "help") return print(Deno.stdout, help());
  if (parsed.kind === "wrong") return wrong(parsed.message);
  const { operands: [path = "", name, excess], values, given } = parsed;
  if (path === "" || name === undefined) return wrong("Give the file of users and a user's name");
  // Neither message quotes the argument, which may be a password.
  if (excess !== undefined) {
    return wrong(
      "Too many arguments: the password is asked for or read from standard input, " +
        "permissions follow --perms, and the name * needs quotes",
    );
  }
  if (!isUserName(name)) return wrong("A user's name has 1 to 255 characters and no colon");
  const unknown = values.perms.find((each) => !isPermission(each));
  if (unknown !== undefined) {
    return wrong(`Unknown permission "${unknown}": valid ones are ${PERMISSIONS.join(", ")}`);
  }
  const permissions = given.has("perms") ? values.perms.filter(isPermission) : undefined;
  const keepsPassword = values["keep-password"];
  if (values.db.length > 0 !== given.has("db-perms")) {
    return wrong("Give --db and --db-perms together");
  }
  if (values.remove && given.size > 1) return wrong("--remove takes no other flag");
  const databases = values.db.length > 0
    ? Object.fromEntries(values.db.map((each) => [each, values["db-perms"]]))
    : undefined;
  const [home, isRemoved] = [given.has("home") ? values.home : undefined, values.remove];
  if (
    (keepsPassword || name === ALL_USERS) && (permissions ?? databases ?? home) === undefined &&
    !isRemoved
  ) {
    return wrong("Nothing to change: give the permissions with --perms");
  }
  return await runSetup(() =>
    saveUser({ path, name, permissions, databases, home, isRemoved, keepsPassword })
  );
}

async function saveUser({ path, keepsPassword, ...change }: Request): Promise<void> {
  const { name, permissions, databases, isRemoved } = change;
  const users = usersBeforeEdit(read(path), path);
  const old = users.find((each) => each.name === name);
  if (old === undefined && isRemoved) throw new FatalError(1, `${path} has no user ${name}`);
  if (old === undefined && ((permissions ?? databases) === undefined || keepsPassword)) {
    const needs = keepsPassword ? "a password" : "permissions, such as --perms query,execute";
    throw new FatalError(1, `${path} has no user ${name} yet, and a new user needs ${needs}`);
  }
  const hash = keepsPassword || isRemoved || name === ALL_USERS
    ? undefined
    : hashSync(readPassword(name), costOf(users));
  using _lock = await lockFolder(parentPath(exists(path) ? Deno.realPathSync(path) : path));
  // Read again: the file may have changed while the password was typed.
  writeAtomically(path, editUser(read(path), path, { ...change, hash }), PRIVATE_MODE);
  print(
    Deno.stdout,
    `${
      old === undefined ? "Added" : isRemoved ? "Removed" : "Changed"
    } the user ${name} in ${path}. ` +
      "Running nodes read a changed file within ten seconds; give all of them the same one.\n",
  );
  const mayJoin = old?.permissions.has("join") || old?.permissions.has("join-read-only");
  if (hash !== undefined && old?.secret.kind === "plain" && mayJoin) {
    print(
      Deno.stderr,
      `warning: A node with --join-as ${name} needs the password in plain text and will not ` +
        "start with this file; with --cert-dir, nodes join without --join-as\n",
    );
  }
}

/** All hashes of a file need the same cost, or response times would reveal which names exist. */
function costOf(users: readonly User[]): number {
  const secret = users.find(({ secret }) => secret.kind === "hash")?.secret;
  return secret?.kind === "hash" ? getRounds(secret.hash) : HASH_COST_DEFAULT;
}

/** Returns "" if the file does not exist. @throws {FatalError} (1) */
function read(path: string): string {
  if (!exists(path)) return "";
  return attempt(`read ${path}`, () => {
    if (Deno.statSync(path).isFile) return decodeUsers(Deno.readFileSync(path), path);
    throw new FatalError(1, `Cannot use ${path}: it is not a regular file`);
  });
}

function help(): string {
  return `${USAGE}

Adds the user NAME to FILE, the file that nodes read with --auth, or changes that user. The password
is asked for twice at a terminal, and otherwise read from standard input. It is stored as a bcrypt
hash. A new file can be read only by its owner; an existing one keeps its owner and mode.

The NAME '*' stands for every client, and has no password.

Exit status: 0 done, 1 failed, 64 usage error.

${formatFlags(FLAGS)}`;
}
