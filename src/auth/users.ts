/**
 * Authentication and authorization: checks the `Authorization` header of a request against the
 * users of `--auth` (user_file.ts).
 *
 * Response time reveals nothing about names or passwords: strings are compared in constant time,
 * and if the file contains hashes, every failed authentication computes one. A password that
 * matched its hash is cached, one per user, so that only the first request pays for bcrypt.
 */
import { FatalError, OperatingError } from "../base/errors.ts";
import { type Credentials, formatAuthorization, parseAuthorization } from "./credentials.ts";
import { HashChecks } from "./hash_checks.ts";
import type { Permission } from "./permission.ts";
import { ALL_USERS, type User } from "./user_file.ts";

/** The remote address of a request, in the shape that Deno provides. */
export interface Origin {
  readonly remoteAddr: { readonly hostname: string };
}

/** Compares passwords with hashes, on this thread's behalf. */
export type HashChecker = Pick<HashChecks, "check"> & Partial<Pick<HashChecks, "close">>;

interface Hashes {
  readonly checks: HashChecker;
  /** Any hash from the file. It is computed for users without a hash, to equalize timing. */
  readonly any: string;
}

/** The users of one node. */
export class Users {
  readonly list: readonly User[];
  readonly #users: ReadonlyMap<string, User>;
  readonly #everybody: ReadonlySet<Permission>;
  /** Passwords known to be correct, by user name. */
  readonly #verifiedPasswords = new Map<string, string>();
  /** Undefined if the file contains no hashes. */
  readonly #hashes: Hashes | undefined;

  /** @param checker On an HTTP thread: the main thread's, so that its limits apply to all. */
  constructor(users: readonly User[], checker?: HashChecker) {
    this.list = users;
    this.#everybody = users.find(({ name }) => name === ALL_USERS)?.permissions ?? new Set();
    this.#users = new Map(
      users.filter(({ name }) => name !== ALL_USERS).map((user) => [user.name, user]),
    );
    let any: string | undefined;
    for (const { name, secret } of users) {
      if (secret.kind === "plain") this.#verifiedPasswords.set(name, secret.password);
      else if (secret.kind === "hash") any ??= secret.hash;
    }
    this.#hashes = any === undefined ? undefined : { checks: checker ?? new HashChecks(), any };
  }

  /** Undefined if the file contains no hashes. */
  get hashChecker(): HashChecker | undefined {
    return this.#hashes?.checks;
  }

  /**
   * Returns whether the sender of an `Authorization` header has all of `permissions`. The result is
   * synchronous unless a hash must be computed. `origin` is undefined for requests forwarded by
   * another node.
   * @throws {OperatingError} `bad_request` as in `parseAuthorization`; `overloaded`.
   */
  allows(
    authorization: string | undefined,
    permissions: readonly Permission[],
    origin?: Origin,
  ): boolean | Promise<boolean> {
    if (permissions.every((each) => this.#everybody.has(each))) return true;
    const credentials = parseAuthorization(authorization);
    if (credentials === undefined) return false;
    const user = this.#users.get(credentials.name);
    const isPermitted = permissions.every((each) =>
      user?.permissions.has(each) === true || this.#everybody.has(each)
    );
    const isCorrect = this.#isCorrectPassword(credentials, origin);
    return typeof isCorrect === "boolean"
      ? isCorrect && isPermitted
      : isCorrect.then((is) => is && isPermitted);
  }

  /**
   * Returns true if the header names no user, or names a user with the correct password. `allows`
   * can return true despite a wrong password when `*` has the permission, so access to a user's
   * idempotency keys needs this check as well.
   * @throws {OperatingError} as `allows`.
   */
  async hasValidCredentials(authorization: string | undefined, origin?: Origin): Promise<boolean> {
    const credentials = parseAuthorization(authorization);
    return credentials === undefined || await this.#isCorrectPassword(credentials, origin);
  }

  /**
   * @throws {OperatingError} `unauthorized`, with the message `refusal`, unless the sender has all
   * of `permissions`; otherwise as `allows`.
   */
  async assertAllows(
    authorization: string | undefined,
    { permissions, refusal }: {
      readonly permissions: readonly Permission[];
      readonly refusal: string;
    },
  ): Promise<void> {
    if (await this.allows(authorization, permissions)) return;
    throw new OperatingError("unauthorized", refusal);
  }

  /**
   * Returns the `Authorization` value with which this node joins a cluster (`--join-as`).
   * @throws {FatalError} (1) if the file does not contain that user's plain-text password.
   */
  authorizationOf(name: string): string {
    const secret = this.#users.get(name)?.secret;
    if (secret?.kind === "plain") return formatAuthorization(`${name}:${secret.password}`);
    const reason = secret === undefined
      ? "the -auth file has no such user"
      : "the -auth file has only a hash of the password, but joining needs the plain-text password; " +
        "with -cert-dir, nodes join without -join-as";
    throw new FatalError(1, `Cannot join as ${JSON.stringify(name)}: ${reason}`);
  }

  /** Terminates the bcrypt thread. */
  close(): void {
    this.#hashes?.checks.close?.();
  }

  /** Returns whether the password is correct for the named user. */
  #isCorrectPassword({ name, password }: Credentials, origin?: Origin): boolean | Promise<boolean> {
    const known = this.#verifiedPasswords.get(name);
    const isSame = constantTimeEquals(password, known ?? "\0");
    if (isSame && known !== undefined) return true;
    if (this.#hashes === undefined) return false;
    const address = origin?.remoteAddr.hostname;
    return this.#matchesHash(this.#hashes, { user: this.#users.get(name), password, address });
  }

  async #matchesHash(
    { checks, any }: Hashes,
    { user, password, address }: {
      readonly user: User | undefined;
      readonly password: string;
      readonly address: string | undefined;
    },
  ): Promise<boolean> {
    const own = user?.secret.kind === "hash" ? user.secret.hash : undefined;
    const isCorrect = await checks.check({ hash: own ?? any, password }, address);
    if (!isCorrect || user === undefined || own === undefined) return false;
    this.#verifiedPasswords.set(user.name, password);
    return true;
  }
}

/** Compares two strings in a time that depends only on `given`. */
function constantTimeEquals(given: string, secret: string): boolean {
  let difference = given.length ^ secret.length;
  for (let at = 0; at < given.length; at++) {
    difference |= given.charCodeAt(at) ^ secret.charCodeAt(at % secret.length);
  }
  return difference === 0;
}
