/**
 * The users of this node (`--auth`), and what other nodes ask for in somebody's name, judged by them: orders
 * and requests of clients that were passed on, and nodes that want to be members. Where there are no users
 * everything is allowed. Who is a node at all is the transport's to judge.
 */
import { parseUsers } from "../auth/user_file.ts";
import type { Permission } from "../auth/permission.ts";
import { Users } from "../auth/users.ts";
import { FatalError } from "../base/errors.ts";
import type { MemberRow } from "../command/member_table.ts";
import type { Config } from "../config/config.ts";
import type { WriteJudge } from "../node/database.ts";
import type { ForwardRequest, JoinRequest, PeerRequest } from "../transport/rpc/peer_calls.ts";

/** What a client needs for an order, and what it is told without. */
const ORDERS = {
  remove: { permissions: ["remove"], refusal: "remote remove node not authorized" },
  transfer_leader: { permissions: ["leader-ops"], refusal: "remote stepdown not authorized" },
  set_time: { permissions: ["leader-ops"], refusal: "remote time not authorized" },
  snapshot_now: { permissions: ["snapshot"], refusal: "remote snapshot not authorized" },
} as const satisfies Partial<Record<PeerRequest["kind"], Needed>>;

interface Needed {
  readonly permissions: readonly Permission[];
  readonly refusal: string;
}

const EXECUTE: Needed = { permissions: ["execute"], refusal: "remote Execute not authorized" };
const QUERY: Needed = { permissions: ["query"], refusal: "remote query not authorized" };
const REQUEST: Needed = {
  permissions: ["query", "execute"],
  refusal: "remote Request not authorized",
};

/** See the file's header. What asserts something throws `unauthorized`. */
export class Access {
  /** Undefined where everybody may do everything. */
  readonly users: Users | undefined;
  /** The `Authorization` by which this node joins others (`--join-as`); undefined for none. */
  readonly credentials: string | undefined;
  /** Before each write that was passed on; undefined where there are no users. */
  readonly judgeWrite: WriteJudge | undefined;

  /** @throws {FatalError} (1) when `joinAs` is nobody by whose name a node can join. */
  constructor(users: Users | undefined, joinAs: string | undefined) {
    this.users = users;
    this.credentials = joinAs === undefined ? undefined : users?.authorizationOf(joinAs);
    this.judgeWrite = users === undefined ? undefined : async (credentials, { hasRows }) => {
      // What /db/load takes arrives as a write like others, and whoever may load may write anything by it.
      if (!hasRows && await users.allows(credentials, ["load"])) return;
      await users.assertAllows(credentials, hasRows ? REQUEST : EXECUTE);
    };
  }

  /** Before an order is carried out. */
  async assertOrder(
    { kind, credentials }: Extract<PeerRequest, { readonly kind: keyof typeof ORDERS }>,
  ): Promise<void> {
    await this.users?.assertAllows(credentials, ORDERS[kind]);
  }

  /** Before reads are answered for a client; its writes are judged one by one. */
  async assertRead({ work, credentials }: ForwardRequest): Promise<void> {
    if (work.kind !== "query" && work.kind !== "request") return;
    await this.users?.assertAllows(credentials, work.kind === "query" ? QUERY : REQUEST);
  }

  /**
   * Before somebody is let in; `known` is its row where it is a member, which may change its name and address,
   * but not get a vote that it was refused.
   */
  async assertJoin(request: JoinRequest, known: MemberRow | undefined): Promise<void> {
    const { isReadOnly, credentials } = request;
    if (known !== undefined && (isReadOnly || !known.isReadOnly)) return;
    const permission = isReadOnly ? "join-read-only" : "join";
    await this.#assertMember(credentials, permission);
  }

  /** Before this node promises itself to a new cluster. */
  async assertPledge(credentials: string | undefined): Promise<void> {
    await this.#assertMember(credentials, "join");
  }

  async #assertMember(credentials: string | undefined, permission: Permission): Promise<void> {
    const refusal =
      `Cannot join: this cluster wants -join-as and a user with permission ${permission}`;
    await this.users?.assertAllows(credentials, { permissions: [permission], refusal });
  }
}

/** Reads the file of `--auth`, if there is one. @throws {FatalError} (1) that names it, and the place in it. */
export async function loadAccess({ http, cluster }: Config): Promise<Access> {
  const path = http.usersPath;
  const users = path === undefined ? undefined : new Users(parseUsers(await read(path), path));
  return new Access(users, cluster.joinAs);
}

async function read(path: string): Promise<string> {
  try {
    return new TextDecoder("utf-8", { fatal: true }).decode(await Deno.readFile(path));
  } catch (error) {
    if (!(error instanceof Error)) throw error;
    throw new FatalError(1, `Cannot read ${path}, the file of -auth: ${error.message}`);
  }
}
