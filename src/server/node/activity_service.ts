/**
 * Gathers the activity of all members, finds what each waits for, and cancels one on its node. The work
 * of one node is in node/requests/activities.ts.
 */
import { userNameOf } from "../../api/auth/credentials.ts";
import type { Users } from "../../api/auth/users.ts";
import { crc32c } from "../../base/checksums/crc32c.ts";
import { OperatingError, unlessFailed } from "../../base/errors/errors.ts";
import { DEFAULT_NAME } from "../../base/names/named_database.ts";
import type { Activity, ClusterActivity, NodeActivity } from "../../command/activity.ts";
import { databaseOf } from "../../command/database_id.ts";
import type { MemberRow } from "../../command/member_table.ts";
import type { AdminRequestOptions, Cancellation } from "../../command/request.ts";
import type { Node } from "../../node/member/node.ts";
import type { NamedList } from "../../node/ports/named_databases.ts";
import type { RequestRouter } from "../../node/requests/request_router.ts";
import type { ClusterView } from "../../node/upkeep/status/cluster_view.ts";
import type { LongWrites } from "../../node/upkeep/status/long_writes.ts";
import type { WithdrawRequest } from "../../transport/rpc/peer_calls.ts";
import type { PeerPort } from "../network/peer_port.ts";

/** What one node reports at most, so that it fits one message. */
const LISTED_MAX = 500;
const USER_CHARACTERS_MAX = 200;

/** How long a member may take to report. A frozen one must not hide what the others do. */
const REPORT_MS_MAX = 2_000;

const UTF8 = new TextEncoder();

type Outcome = Cancellation["outcome"];
type Credentials = AdminRequestOptions["credentials"];

export interface ActivityServiceOptions extends Pick<Node, "status" | "writes"> {
  readonly database: Pick<RequestRouter, "activities" | "named">;
  readonly named: NamedList;
  readonly port: PeerPort;
  readonly view: ClusterView;
  readonly longWrites: LongWrites;
  /** Undefined if authentication is off. */
  readonly users: Users | undefined;
}

/** One per node. */
export class ActivityService {
  readonly #options: ActivityServiceOptions;

  constructor(options: ActivityServiceOptions) {
    this.#options = options;
  }

  /** This node's own. The leader adds the long write (A4), which every replica runs. */
  async own(credentials: Credentials): Promise<NodeActivity> {
    const { status, database, port, longWrites } = this.#options;
    const long = status.isLeader ? await longWrites.running() : undefined;
    const all = database.activities.list();
    const listed = all.slice(0, LISTED_MAX).map(({ number, work, ageMs }) => ({
      ...work.describe(),
      id: this.#idPrefix + number,
      database: database.named.nameOf(work.client.database) ?? DEFAULT_NAME,
      user: userNameOf(work.client.credentials)?.slice(0, USER_CHARACTERS_MAX),
      address: work.client.address,
      ageMs: Math.round(ageMs),
      hasLock: work.hasLock === true,
    }));
    const entry = long && {
      ...{ id: `entry-${long.index}`, kind: "write", state: "running", hasLock: false } as const,
      ...{ index: long.index, database: long.database ?? DEFAULT_NAME },
      ...{ sql: long.sql, ageMs: long.elapsedMs },
    };
    const activity = [...listed, ...entry ? [entry] : []].map((each) => (
      { ...each, node: port.identity.name, sqlChecksum: crc32c(UTF8.encode(each.sql)) }
    ));
    return {
      activity: await this.#hideSql(activity, credentials),
      omittedCount: all.length - listed.length,
    };
  }

  async list({ timeoutMs, credentials }: AdminRequestOptions): Promise<ClusterActivity> {
    const unreachable: ClusterActivity["unreachable"][number][] = [];
    const options = { timeoutMs: Math.min(timeoutMs, REPORT_MS_MAX), credentials };
    const reports = await Promise.all(
      this.#options.view.members.map((row) =>
        this.#reportOf(row, options).catch((error) => {
          if (!(error instanceof OperatingError)) throw error;
          unreachable.push({ node: row.name, error: error.message });
          return { activity: [], omittedCount: 0 };
        })
      ),
    );
    // Another member may have other users.
    const all = await this.#hideSql(reports.flatMap(({ activity }) => activity), credentials);
    return {
      activity: withWaits(withLongWriteOnce(all.sort((left, right) => right.ageMs - left.ageMs))),
      omittedCount: reports.reduce((sum, { omittedCount }) => sum + omittedCount, 0),
      unreachable,
    };
  }

  /** @returns undefined if nothing has that id. @throws {OperatingError} */
  async cancel(id: string, options: AdminRequestOptions): Promise<Outcome | undefined> {
    const { view, status, port } = this.#options;
    const { activity, unreachable: [missing] } = await this.list(options);
    const found = activity.find((each) => each.id === id);
    if (found?.index !== undefined) return (await view.cancelWrite(found.index, options)).outcome;
    const member = view.members.find(({ name }) => name === found?.node);
    if (member === undefined) {
      if (missing === undefined) return undefined;
      const cause = `it may be on ${missing.node}, which does not respond: ${missing.error}`;
      throw new OperatingError("not_ready", `Cannot cancel ${id}: ${cause}`);
    }
    const { credentials, timeoutMs } = options;
    if (member.nodeId === status.id) return await this.cancelOwn(id, credentials);
    const request = { kind: "cancel_activity", id, credentials } as const;
    return (await port.call<"cancel_activity">(port.addressOf(member), request, { timeoutMs }))
      .outcome;
  }

  /** @throws {OperatingError} `conflict` if it cannot be canceled. */
  async cancelOwn(id: string, credentials: Credentials): Promise<Outcome> {
    const prefix = this.#idPrefix;
    const outcome = await this.#options.database.activities.cancel(
      id.startsWith(prefix) ? Number(id.slice(prefix.length)) : 0,
      (sent) => this.#withdraw(sent, credentials),
    );
    if (outcome !== undefined) return outcome;
    const cause =
      "it may be in the log already, was queued, or waits for another node or a majority; " +
      "cancel what it waits for";
    throw new OperatingError("conflict", `Cannot cancel ${id}: ${cause}`);
  }

  withdrawForwarded({ database, checksum }: WithdrawRequest): void {
    const { lock } = this.#options.writes.locks.of(database);
    lock.withdraw((payload) => crc32c(payload) === checksum);
  }

  /** Ids of an earlier process must not name the work of this one. */
  get #idPrefix(): string {
    const { nodeId, bootNonce } = this.#options.port.identity;
    return `${nodeId}-${bootNonce.subarray(0, 2).toHex()}-`;
  }

  #reportOf(row: MemberRow, options: AdminRequestOptions): Promise<NodeActivity> {
    const [{ port }, { credentials, timeoutMs }] = [this.#options, options];
    return row.nodeId === this.#options.status.id ? this.own(credentials) : port.call<"activity">(
      port.addressOf(row),
      { kind: "activity", credentials },
      { timeoutMs },
    );
  }

  /** A forwarded write has an id (X1, X2), so its checksum tells it from an equal write of another client. */
  async #withdraw(sent: Uint8Array, credentials: Credentials): Promise<void> {
    const { status, writes, view: { leader }, port } = this.#options;
    const database = databaseOf(sent);
    if (status.isLeader) {
      return writes.locks.of(database).lock.withdraw((payload) => payload === sent);
    }
    if (leader === undefined) return;
    const request = { kind: "withdraw", database, checksum: crc32c(sent), credentials } as const;
    // The write's own outcome tells whether this has worked.
    await unlessFailed(port.call(port.addressOf(leader), request, { timeoutMs: REPORT_MS_MAX }));
  }

  async #hideSql(all: readonly Activity[], credentials: Credentials): Promise<Activity[]> {
    const hidden = new Set<string>();
    for (const name of new Set(all.map(({ database }) => database))) {
      if (!await this.#mayQuery(name, credentials)) hidden.add(name);
    }
    return all.map((each) => hidden.has(each.database) ? { ...each, sql: "" } : each);
  }

  async #mayQuery(name: string, credentials: Credentials): Promise<boolean> {
    const { users, named } = this.#options;
    if (users === undefined) return true;
    const database = name === DEFAULT_NAME ? undefined : named.find(name);
    if (name !== DEFAULT_NAME && database === undefined) return false;
    return await users.allows(credentials, ["query"], "forwarded", database);
  }
}

/**
 * The log does not say whose a long write is. Writes enter it in order, so it is that of the oldest
 * request with its SQL, if a client still waits for it.
 */
function withLongWriteOnce(all: readonly Activity[]): readonly Activity[] {
  const long = all.find(({ index }) => index !== undefined);
  const request = long &&
    all.find(({ kind, index, database, sqlChecksum }) =>
      kind === "write" && index === undefined && database === long.database &&
      sqlChecksum === long.sqlChecksum
    );
  if (long === undefined || request === undefined) return all;
  return all.filter((each) => each !== long)
    .map((each) => each === request ? { ...each, index: long.index } : each);
}

/** A lock is granted only once its database's writes are applied. A long write holds up all databases. */
function withWaits(all: readonly Activity[]): ClusterActivity["activity"] {
  const long = all.find(({ index }) => index !== undefined);
  const holders = new Map(
    all.filter(({ hasLock }) => hasLock).map((each) => [each.database, each]),
  );
  return all.map((each) => {
    const { kind, state, hasLock, database } = each;
    const needsLock = kind === "write" || state === "waiting" || state === "committing";
    const needsWriter = needsLock || hasLock && state === "running";
    const blocker = (needsLock && !hasLock ? holders.get(database) : undefined) ??
      (needsWriter ? long : undefined);
    if (blocker === undefined || blocker === each) return each;
    return { ...each, state: state === "committing" ? state : "waiting", waitsFor: blocker.id };
  });
}
