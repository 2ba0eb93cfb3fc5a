/**
 * Authentication and authorization: checks the `Authorization` header of a request against the
 * users of `--auth` (user_file.ts) and the keys of `--auth-jwt-key-file` (tokens.ts).
 *
 * Response time reveals nothing about names or passwords: strings are compared in constant time,
 * and if the file contains hashes, every failed authentication computes one. A password that
 * matched its hash is cached, one per user, so that only the first request pays for bcrypt.
 */
import { FatalError, OperatingError } from "../../base/errors/errors.ts";
import { whenKnown } from "../../base/async/when_known.ts";
import {
  type Credentials,
  formatAuthorization,
  parseAuthorization,
  parseToken,
} from "./credentials.ts";
import { HashChecks } from "./hash_checks.ts";
import type { Permission } from "./permission.ts";
import {
  ANY,
  type DatabaseScope,
  type Grant,
  invalidToken,
  type Refusal,
  refusal,
} from "./token_claims.ts";
import { CLOCK_TOLERANCE_MS, type Tokens } from "./tokens.ts";
import { ALL_USERS, type User } from "./user_file.ts";

/** The remote address of a request, in the shape that Deno provides. */
export interface Origin {
  readonly remoteAddr: { readonly hostname: string };
}

/** Compares passwords with hashes, on this thread's behalf. */
export type HashChecker = Pick<HashChecks, "check"> & Partial<Pick<HashChecks, "close">>;

/**
 * The result of an authorization. Access ends at `untilMs` on the wall clock, which is infinite
 * unless a token expires. `denial` gives no reason, so that it reveals nothing about users.
 */
export type Decision = Pick<Grant, "kind" | "untilMs"> & Partial<Grant> | Refusal | {
  readonly kind: "denial";
};

const NONE: ReadonlySet<Permission> = new Set();
/** The permissions that neither show nor change anything through the HTTP API. */
const HARMLESS: ReadonlySet<Permission> = new Set([
  "ready",
  "ui",
  "join",
  "join-read-only",
  "join-read-replica",
  "cdc-hwm-update",
]);
const GRANT: Decision = { kind: "grant", untilMs: Infinity };
const DENIAL: Decision = { kind: "denial" };
const TOKEN_MISSING = refusal(
  "AUTH_JWT_MISSING",
  "Authentication is required but no JWT was specified",
);
const TOKENS_OFF = refusal(
  "AUTH_JWT_NOT_ALLOWED",
  "Authentication using a JWT is not allowed: this node has no --auth-jwt-key-file",
);
const PASSWORDS_OFF = refusal(
  "AUTH_BASIC_NOT_ALLOWED",
  "Authentication using a password is not allowed: this node has no users (--auth)",
);
const FILE_INVALID = refusal(
  "AUTH_BASIC_NOT_ALLOWED",
  "No user is admitted: this node's --auth file is invalid or unreadable; repair it, as the node's log explains",
);
const NOT_A_TOKEN = invalidToken(
  "the Authorization header must be Bearer and a token with two dots",
);
const READ_ONLY = refusal(
  "AUTH_FORBIDDEN",
  "The JWT is read-only, and this request needs the permission execute",
);
const DATA_ONLY = refusal(
  "AUTH_FORBIDDEN",
  "A JWT grants only access to data: this request needs a user of the --auth file",
);

/** Ends a socket or a subscription whose credentials no longer hold. */
export function accessRemoved(): OperatingError {
  return new OperatingError(
    "unauthorized",
    "The user, password, permission or token key was removed",
  );
}

export interface UsersOptions {
  /** On an HTTP thread: the main thread's, so that its limits apply to all. */
  readonly checker?: HashChecker;
  /** Undefined if the node accepts no tokens. */
  readonly tokens?: Tokens | undefined;
}

/** The users of one node. */
export class Users {
  list: readonly User[] = [];
  tokens: Tokens | undefined;
  hasHomes = false;
  /** Whether a client without credentials may read or change anything. */
  isPublic = false;
  /** Counts the calls of `replace`. */
  version = 0;
  readonly hashChecker: HashChecker;
  #users: ReadonlyMap<string, User> = new Map();
  #everybody: User | undefined;
  /** Passwords known to be correct, by their hash. */
  #verifiedPasswords = new Map<string, string>();
  /** Any hash from the file. It is computed for users without a hash, to equalize timing. */
  #anyHash: string | undefined;
  readonly #listeners: (() => void)[] = [];

  constructor(users: readonly User[], { checker, tokens }: UsersOptions = {}) {
    this.hashChecker = checker ?? new HashChecks();
    this.#use(users, tokens);
  }

  /** Takes over the content of changed files. */
  replace(users: readonly User[], tokens: Tokens | undefined): void {
    this.#use(users, tokens);
    this.version += 1;
    for (const listener of this.#listeners) listener();
  }

  onReplaced(listener: () => void): void {
    this.#listeners.push(listener);
  }

  #use(users: readonly User[], tokens: Tokens | undefined): void {
    this.tokens = tokens;
    this.list = users;
    this.#everybody = users.find(({ name }) => name === ALL_USERS);
    const { permissions = NONE, databases } = this.#everybody ?? {};
    this.isPublic = [permissions, ...databases?.values() ?? []]
      .some((granted) => !granted.isSubsetOf(HARMLESS));
    this.hasHomes = users.some(({ home }) => home !== undefined);
    this.#users = new Map(
      users.filter(({ name }) => name !== ALL_USERS).map((user) => [user.name, user]),
    );
    const hashes = new Set(
      users.flatMap(({ secret }) => secret.kind === "hash" ? [secret.hash] : []),
    );
    [this.#anyHash] = hashes;
    this.#verifiedPasswords = new Map(
      this.#verifiedPasswords.entries().filter(([hash]) => hashes.has(hash)),
    );
  }

  /**
   * Decides whether the sender of an `Authorization` header has all of `permissions`. The result is
   * synchronous unless a hash must be computed or a signature checked.
   * @throws {OperatingError} `bad_request` as in `parseAuthorization`; `overloaded`.
   */
  decide(
    authorization: string | undefined,
    permissions: readonly Permission[],
    origin?: Origin | "forwarded",
    database?: DatabaseScope,
  ): Decision | Promise<Decision> {
    const token = parseToken(authorization);
    const everybody = permissionsIn(this.#everybody, database);
    // A bad token is refused even if no token is needed: it may be for another namespace.
    if (token !== undefined && this.tokens !== undefined) {
      const checked = this.tokens.check(
        token,
        origin === "forwarded" ? CLOCK_TOLERANCE_MS : 0,
        database,
      );
      return whenKnown(checked, (result) => this.#decideByToken(result, permissions, everybody));
    }
    if (permissions.every((each) => everybody.has(each))) return GRANT;
    if (token !== undefined) return TOKENS_OFF;
    if (this.#everybody?.isFileInvalid === true) return FILE_INVALID;
    const credentials = parseAuthorization(authorization);
    if (this.tokens !== undefined) {
      if (credentials === undefined) return authorization ? NOT_A_TOKEN : TOKEN_MISSING;
      if (this.#users.size === 0) return PASSWORDS_OFF;
    }
    if (credentials === undefined) return DENIAL;
    const user = this.#users.get(credentials.name);
    const own = permissionsIn(user, database);
    const isPermitted = permissions.every((each) => own.has(each) || everybody.has(each));
    const grant: Decision = user === undefined
      ? DENIAL
      : { kind: "grant", untilMs: Infinity, permissions: own };
    return whenKnown(
      this.#isCorrectPassword(credentials, origin === "forwarded" ? undefined : origin),
      (isCorrect) => isCorrect && isPermitted ? grant : DENIAL,
    );
  }

  /** Does not check the password. @throws as `decide`. */
  homeOf(authorization: string | undefined): string | undefined {
    return this.hasHomes
      ? this.#users.get(parseAuthorization(authorization)?.name ?? "")?.home
      : undefined;
  }

  /** Like `decide`, without the reason. */
  allows(
    authorization: string | undefined,
    permissions: readonly Permission[],
    origin?: Origin | "forwarded",
    database?: DatabaseScope,
  ): boolean | Promise<boolean> {
    return whenKnown(
      this.decide(authorization, permissions, origin, database),
      ({ kind }) => kind === "grant",
    );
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
   * Authorizes a request that another node has forwarded.
   * @throws {OperatingError} `unauthorized`, with the message `refusal`, unless the sender has all
   * of `permissions`; otherwise as `allows`.
   */
  async assertAllows(
    authorization: string | undefined,
    { permissions, refusal }: {
      readonly permissions: readonly Permission[];
      readonly refusal: string;
    },
    database?: DatabaseScope,
  ): Promise<void> {
    const decision = await this.decide(authorization, permissions, "forwarded", database);
    if (decision.kind === "grant") return;
    const reason = decision.kind === "refusal" ? `: ${decision.message}` : "";
    throw new OperatingError("unauthorized", refusal + reason);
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
    this.hashChecker.close?.();
  }

  #decideByToken(
    result: Grant | Refusal,
    permissions: readonly Permission[],
    everybody: ReadonlySet<Permission>,
  ): Decision {
    if (result.kind === "refusal") return result;
    const missing = permissions.find((each) =>
      !result.permissions.has(each) && !everybody.has(each)
    );
    if (missing === undefined) return result;
    return missing === "execute" ? READ_ONLY : DATA_ONLY;
  }

  /** Returns whether the password is correct for the named user. */
  #isCorrectPassword({ name, password }: Credentials, origin?: Origin): boolean | Promise<boolean> {
    const secret = this.#users.get(name)?.secret;
    const own = secret?.kind === "hash" ? secret.hash : undefined;
    const known = secret?.kind === "plain"
      ? secret.password
      : this.#verifiedPasswords.get(own ?? "");
    const isSame = constantTimeEquals(password, known ?? "\0");
    if (isSame && known !== undefined) return true;
    const hash = own ?? this.#anyHash;
    if (hash === undefined) return false;
    return this.hashChecker.check({ hash, password }, origin?.remoteAddr.hostname).then(
      (isCorrect) => {
        if (!isCorrect || own === undefined) return false;
        this.#verifiedPasswords.set(own, password);
        return true;
      },
    );
  }
}

function permissionsIn(
  user: User | undefined,
  database: DatabaseScope | undefined,
): ReadonlySet<Permission> {
  if (database === undefined) return user?.permissions ?? NONE;
  return user?.databases?.get(database.name) ?? user?.databases?.get(ANY) ?? NONE;
}

/** Compares two strings in a time that depends only on `given`. */
function constantTimeEquals(given: string, secret: string): boolean {
  let difference = given.length ^ secret.length;
  for (let at = 0; at < given.length; at++) {
    difference |= given.charCodeAt(at) ^ secret.charCodeAt(at % secret.length);
  }
  return difference === 0;
}
