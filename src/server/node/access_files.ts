/**
 * Reads the files of users and token keys, at startup and whenever they change. A file that has become
 * invalid admits no client, because the change may have been meant to remove one.
 */
import { Buffer } from "node:buffer";
import { parseTokenKeys } from "../../api/auth/token_keys.ts";
import { Tokens } from "../../api/auth/tokens.ts";
import { ALL_USERS, decodeUsers, parseUsers, type User } from "../../api/auth/user_file.ts";
import { Users } from "../../api/auth/users.ts";
import { runInBackground } from "../../base/async/background.ts";
import { FatalError } from "../../base/errors/errors.ts";
import { TLS_RELOAD_INTERVAL_MS } from "../../transport/limits.ts";
import { Access } from "../access/access.ts";
import { crash } from "../process/crash.ts";
import type { ProcessParts } from "./process_parts.ts";

/** With only token keys, probes need no token, and nodes join as they do without authentication. */
const EVERYBODY_WITHOUT_USERS: User = {
  name: ALL_USERS,
  secret: { kind: "none" },
  permissions: new Set(["ready", "join", "join-read-only"]),
};

/** A file that is invalid is read again after this time, in case it was being written. */
const REREAD_MS = 1_000;

/** What a file's content, or the lack of a valid one, does. */
interface Follower {
  /** @throws {FatalError} if the content is invalid. */
  use(bytes: Uint8Array): void;
  suspend(): void;
}

interface Parts extends Pick<ProcessParts, "config" | "clock" | "logger" | "stop"> {
  /** Gets, for each file that is reloaded, whether its last reload has failed. */
  readonly failingReloads: Map<string, boolean>;
}

/** Keeps the result current until the node stops. @throws {FatalError} (1) naming file and position. */
export async function loadAccess(parts: Parts): Promise<Access> {
  const { config, clock, logger } = parts;
  const { usersPath, tokenKeysPath } = config.http;
  if (usersPath === undefined && tokenKeysPath === undefined) return new Access(undefined, config);
  const users = new Users([EVERYBODY_WITHOUT_USERS]);
  if (usersPath !== undefined) {
    await follow({ path: usersPath, name: "-auth file", label: "users" }, parts, {
      use: (bytes) => {
        const text = decodeUsers(bytes, usersPath);
        users.replace(parseUsers(text, usersPath, (warning) => logger.warn(warning)), users.tokens);
      },
      suspend: () => users.replace([standInFor(users.list)], users.tokens),
    });
  }
  if (tokenKeysPath !== undefined) {
    await follow(
      { path: tokenKeysPath, name: "-auth-jwt-key-file", label: "token_keys" },
      parts,
      {
        use: (bytes) =>
          users.replace(users.list, new Tokens(parseTokenKeys(bytes, tokenKeysPath), clock)),
        suspend: () => users.replace(users.list, new Tokens([], clock)),
      },
    );
  }
  return new Access(users, config);
}

/** Probes keep their access: a node that they restart would not start with an invalid file. */
function standInFor(users: readonly User[]): User {
  const isProbed = users.some(({ name, permissions }) =>
    name === ALL_USERS && permissions.has("ready")
  );
  const permissions = new Set(isProbed ? ["ready"] as const : []);
  return { name: ALL_USERS, secret: { kind: "none" }, permissions, isFileInvalid: true };
}

/** Passes on the file's content, and later each change. @throws {FatalError} if the first is invalid. */
async function follow(
  { path, name, label }: Readonly<Record<"path" | "name" | "label", string>>,
  { clock, logger, stop, failingReloads }: Parts,
  { use, suspend }: Follower,
): Promise<void> {
  const [found] = await Promise.allSettled([Deno.stat(path)]);
  let used: Uint8Array | undefined = await read(path, name);
  use(used);
  failingReloads.set(label, false);
  /** @returns why the file is invalid, if it is. */
  const reload = async (): Promise<string | undefined> => {
    try {
      const bytes = await read(path, name);
      if (used !== undefined && Buffer.compare(bytes, used) === 0) return undefined;
      use(bytes);
      used = bytes;
      logger.info(`Reloaded the ${name}`, { path });
      return undefined;
    } catch (error) {
      if (!(error instanceof FatalError)) throw error;
      return error.message;
    }
  };
  const keepReloading = async (): Promise<void> => {
    while (!stop.aborted) {
      await clock.sleep(TLS_RELOAD_INTERVAL_MS);
      const reason = await reload() && await clock.sleep(REREAD_MS).then(reload);
      failingReloads.set(label, reason !== undefined);
      if (reason === undefined) continue;
      if (used !== undefined) suspend();
      used = undefined;
      logger.error(`Cannot reload the ${name}; its clients are refused until it is repaired`, {
        reason,
      });
    }
  };
  // A pipe can be read only once.
  if (found.status === "fulfilled" && found.value.isFile) runInBackground(keepReloading(), crash);
}

async function read(path: string, name: string): Promise<Uint8Array> {
  try {
    return await Deno.readFile(path);
  } catch (error) {
    if (!(error instanceof Error)) throw error;
    throw new FatalError(1, `Cannot read the ${name} ${path}: ${error.message}`);
  }
}
