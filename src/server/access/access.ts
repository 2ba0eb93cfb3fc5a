/**
 * With this node's users (`--auth`) and token keys (`--auth-jwt-key-file`), authorizes peer
 * requests made on behalf of a client: forwarded reads, writes and administrative requests, and
 * requests to join. Without either file, everything is allowed. Authenticating the peer itself is
 * the job of the transport.
 */
import { parseAuthorization } from "../../api/auth/credentials.ts";
import type { Permission } from "../../api/auth/permission.ts";
import type { Users } from "../../api/auth/users.ts";
import { hasReplicaFlag, type MemberRow } from "../../command/member_table.ts";
import type { Config } from "../../config/config.ts";
import type { DatabasesPort } from "../../node/ports/clients.ts";
import type { WriteAuthorizer } from "../../node/requests/write_requests.ts";
import type { ForwardRequest, JoinRequest, PeerRequest } from "../../transport/rpc/peer_calls.ts";

/** The permissions that each administrative request needs, and the error without them. */
const ADMIN_REQUESTS = {
  remove: { permissions: ["remove"], refusal: "remote remove node not authorized" },
  promote: { permissions: ["promote"], refusal: "remote promote not authorized" },
  demote: { permissions: ["demote"], refusal: "remote demote not authorized" },
  transfer_leader: { permissions: ["leader-ops"], refusal: "remote stepdown not authorized" },
  set_time: { permissions: ["leader-ops"], refusal: "remote time not authorized" },
  cancel_write: { permissions: ["leader-ops"], refusal: "remote cancel not authorized" },
  activity: { permissions: ["status"], refusal: "remote activity not authorized" },
  cancel_activity: { permissions: ["leader-ops"], refusal: "remote cancel not authorized" },
  withdraw: { permissions: ["leader-ops"], refusal: "remote cancel not authorized" },
  snapshot_now: { permissions: ["snapshot"], refusal: "remote snapshot not authorized" },
} as const satisfies Partial<Record<PeerRequest["kind"], Requirement>>;

interface Requirement {
  readonly permissions: readonly Permission[];
  readonly refusal: string;
}

const EXECUTE: Requirement = { permissions: ["execute"], refusal: "remote Execute not authorized" };
const DATABASES: Requirement = {
  permissions: ["databases"],
  refusal: "remote change of a database not authorized",
};
const LOAD: Requirement = { permissions: ["load"], refusal: "remote load not authorized" };
const QUERY: Requirement = { permissions: ["query"], refusal: "remote query not authorized" };
const REQUEST: Requirement = {
  permissions: ["query", "execute"],
  refusal: "remote Request not authorized",
};

/** The `assert` methods throw an `OperatingError` with the code `unauthorized`. */
export class Access {
  /** Undefined if authentication is disabled. */
  readonly users: Users | undefined;
  /** The `Authorization` value with which this node joins a cluster (`--join-as`), if any. */
  readonly credentials: string | undefined;
  /** Authorizes one forwarded write. Undefined if authentication is disabled. */
  readonly authorizeWrite: WriteAuthorizer | undefined;
  readonly #admitsByCertificate: boolean;
  readonly #hasUserFile: boolean;

  /** @throws {FatalError} (1) if `joinAs` is not a user that a node can join as. */
  constructor(
    users: Users | undefined,
    { http, cluster: { joinAs, admitsByCertificate } }: Config,
  ) {
    this.#hasUserFile = http.usersPath !== undefined;
    this.#admitsByCertificate = admitsByCertificate;
    this.users = users;
    this.credentials = joinAs === undefined ? undefined : users?.authorizationOf(joinAs);
    this.authorizeWrite = users === undefined ? undefined : async (credentials, write) => {
      if (write === "catalog") {
        return await this.#adminUsers(credentials)?.assertAllows(credentials, DATABASES);
      }
      const { hasRows, database } = write;
      // /db/load is forwarded as an ordinary write, and a user who may load can write anything.
      if (
        !hasRows &&
        (await this.#adminUsers(credentials)?.allows(credentials, ["load"], undefined, database) ??
          true)
      ) return;
      await users.assertAllows(credentials, hasRows ? REQUEST : EXECUTE, database);
    };
  }

  /** Authorizes a forwarded administrative request. */
  async authorizeAdmin(
    { kind, credentials }: Extract<PeerRequest, { readonly kind: keyof typeof ADMIN_REQUESTS }>,
  ): Promise<void> {
    await this.#adminUsers(credentials)?.assertAllows(credentials, ADMIN_REQUESTS[kind]);
  }

  /** Authorizes a forwarded read or load. Writes are authorized one by one, by `authorizeWrite`. */
  async authorizeRead(
    { work, credentials }: ForwardRequest,
    databases: DatabasesPort,
  ): Promise<void> {
    if (work.kind === "load" && work.call.step === "run") {
      await this.#adminUsers(credentials)?.assertAllows(
        credentials,
        work.call.creates === undefined ? LOAD : DATABASES,
        await databases.require(work.call.database),
      );
    }
    if (work.kind !== "query" && work.kind !== "request") return;
    await this.users?.assertAllows(
      credentials,
      work.kind === "query" ? QUERY : REQUEST,
      await databases.require(work.request.database),
    );
  }

  /**
   * Authorizes a join request. `known` is the node's membership row, if it has one: a member may
   * change its name and address without permission, but a read replica may not become a voter.
   */
  async authorizeJoin(request: JoinRequest, known: MemberRow | undefined): Promise<void> {
    const { isReadOnly, credentials } = request;
    const becomesVoter = known?.isReadOnly === true && hasReplicaFlag(known) && !isReadOnly;
    if (known !== undefined && !becomesVoter) return;
    const permission = isReadOnly ? "join-read-only" : "join";
    await this.#assertMember(credentials, permission);
  }

  /** Authorizes a request for this node's bootstrap promise. */
  async authorizePromise(credentials: string | undefined): Promise<void> {
    await this.#assertMember(credentials, "join");
  }

  /**
   * Returns the users that decide on a forwarded administrative request or load; undefined if it is
   * allowed. A node forwards a password only if its own `--auth` file allows the request. A node
   * with only token keys relies on that, so that one node with users can administer the cluster.
   */
  #adminUsers(credentials: string | undefined): Users | undefined {
    const isChecked = !this.#hasUserFile && parseAuthorization(credentials) !== undefined;
    return isChecked ? undefined : this.users;
  }

  async #assertMember(credentials: string | undefined, permission: Permission): Promise<void> {
    // The transport has verified the caller's certificate. Its holder can already pose as a member,
    // so a password that every node stores in plain text would protect nothing.
    if (this.#admitsByCertificate) return;
    const refusal =
      `Cannot join: this cluster requires -join-as with a user that has permission ${permission}`;
    await this.users?.assertAllows(credentials, { permissions: [permission], refusal });
  }
}
