/** Finds, creates, forks, configures and drops named databases, for the clients of any node. */
import { hasReason } from "../../../base/errors/error_reasons.ts";
import { failureOf, OperatingError } from "../../../base/errors/errors.ts";
import { logIndex } from "../../../base/names/ids.ts";
import { blockedText, nameProblem, nameTakenText } from "../../../base/names/named_database.ts";
import type { Eventual } from "../../../base/async/when_known.ts";
import type {
  CatalogCommand,
  ConfigureDatabaseCommand,
  DropDatabaseCommand,
} from "../../../command/command.ts";
import { encodeCommand } from "../../../command/command_encoder.ts";
import { DEFAULT_DATABASE, unknownDatabase } from "../../../command/database_id.ts";
import { OWN_READ, ownRequest, ownResults } from "../../../command/hrana/own_statements.ts";
import type {
  CatalogClient,
  CreateRequest,
  DatabaseResponse,
  ForkRequest,
} from "../../../command/request.ts";
import type { CatalogResult, DatabasesPort, DataPort } from "../../ports/clients.ts";
import type { Forwarding } from "../forwarding/forwarding.ts";
import { FORWARD_TIMEOUT_MS_DEFAULT } from "../../limits.ts";
import type { Loads } from "../load/loads.ts";
import type { Node } from "../../member/node.ts";
import { STALLED } from "../../member/read/stalled_reads.ts";
import type { NamedDatabase, NamedList } from "../../ports/named_databases.ts";
import type { QueryPort } from "../../ports/queries.ts";
import { DatabaseSizes } from "./database_sizes.ts";
import { dropRefusal, writeRefusal } from "../../member/write/write_limits.ts";

/**
 * Other nodes find a database in their own list, without asking the leader. A change of what they know is
 * reported this much later, when healthy followers have applied it (loop/apply/apply_delay.ts).
 */
const SETTLE_MS = 100;

/** How long the response to such a change waits for this node to apply it. */
const OWN_APPLY_MS_MAX = 3_000;

const USED_BYTES =
  "SELECT (page_count - freelist_count) * page_size FROM pragma_page_count, pragma_freelist_count, pragma_page_size";

export interface DatabaseAdminOptions extends Pick<DataPort, "query"> {
  /** @throws {OperatingError} `not_ready` during startup. */
  readonly opened: () => Pick<Node, "status" | "reads"> & {
    readonly stateMachine: QueryPort;
    readonly forwarding: Forwarding;
    readonly loads: Loads;
  };
  /** Waits until all acknowledged writes are applied here. */
  readonly catchUp: () => Promise<void>;
  /** Runs `work` again if it has met damage that this node is healing. */
  readonly whenHealed: <Result>(
    source: Partial<Pick<ForkRequest, "database">>,
    work: () => Promise<Result>,
  ) => Promise<Result>;
}

/** One per process. */
export class DatabaseAdmin implements DatabasesPort {
  readonly #options: DatabaseAdminOptions;
  readonly #sizes = new DatabaseSizes();
  /** The oldest first. */
  readonly #forks = new Set<{ readonly startedMs: number }>();

  constructor(options: DatabaseAdminOptions) {
    this.#options = options;
  }

  get isInUse(): boolean {
    return this.#list.hasCatalog;
  }

  get count(): number {
    return this.#list.list().length;
  }

  find(key: string | number): Eventual<NamedDatabase | undefined> {
    return this.#list.find(key) ?? this.#findNew(key);
  }

  /** A follower that cannot catch up, as with a full disk, asks the leader, which then serves the request. */
  async #findNew(key: string | number): Promise<NamedDatabase | undefined> {
    const { status, reads, forwarding } = this.#options.opened();
    // Only for Dust 0.8, which does not know the question.
    if (status.isLeader || status.featureLevel < 9) return await this.latest(key);
    const found = reads.isBehind ? STALLED : await reads.stalled.unlessStalled(this.latest(key));
    if (found !== STALLED) return found;
    const remote = await forwarding.findDatabase(key);
    return remote === undefined ? await this.latest(key) : remote ?? undefined;
  }

  async latest(key: string | number): Promise<NamedDatabase | undefined> {
    await this.#options.catchUp();
    return this.#list.find(key);
  }

  latestWhenHealed(name: string): Promise<NamedDatabase | undefined> {
    return this.#options.whenHealed({}, () => this.latest(name));
  }

  async require(id = DEFAULT_DATABASE): Promise<NamedDatabase | undefined> {
    const database = id === DEFAULT_DATABASE ? undefined : await this.find(id);
    if (database === undefined && id !== DEFAULT_DATABASE) throw unknownDatabase();
    return database;
  }

  assertOpen(database: NamedDatabase): void {
    this.assertAdmitted(database);
    const refusal = this.refusal(database.id, []);
    if (refusal !== undefined) throw refusal;
  }

  refusal(id: number, writes: Iterable<string>): OperatingError | undefined {
    const database = this.#list.find(id);
    return database?.settings.blocksReads === true
      ? new OperatingError("bad_request", blockedText("Reads", database.settings))
      : database && writeRefusal(database, writes);
  }

  assertAdmitted({ id, fileIndex, settings: before }: NamedDatabase): void {
    const settings = this.#list.find(id)?.settings;
    // The leader checks the requests for a database that this node does not have yet.
    if (settings === undefined && fileIndex > this.#options.opened().status.appliedIndex) return;
    if (settings === undefined) throw unknownDatabase();
    if (
      settings.epoch !== before.epoch || before.acceptsNameTokens && !settings.acceptsNameTokens
    ) {
      throw new OperatingError("unauthorized", "The tokens of this database were revoked");
    }
  }

  untilKnown(index: number): Promise<void> {
    return this.#options.opened().reads.untilApplied(logIndex(index), FORWARD_TIMEOUT_MS_DEFAULT);
  }

  async list(): Promise<readonly NamedDatabase[]> {
    await this.#options.catchUp();
    return this.#list.list();
  }

  sizes(databases: readonly NamedDatabase[]): ReturnType<DatabasesPort["sizes"]> {
    return this.#sizes.measure(databases, this.#options.opened().stateMachine.readers);
  }

  nameOf(id = DEFAULT_DATABASE): string | undefined {
    return id === DEFAULT_DATABASE ? undefined : this.#list.find(id)?.name ?? `#${id}`;
  }

  get forkAgeMs(): number | undefined {
    const [oldest] = this.#forks;
    return oldest &&
      Math.ceil(this.#options.opened().status.clock.monotonicMs() - oldest.startedMs);
  }

  async usedBytes(database: number | undefined): Promise<number> {
    const { results } = await this.#options.query({
      ...OWN_READ,
      ...ownRequest([USED_BYTES]),
      database,
    });
    const [{ values = [], error } = {}] = ownResults(await new Response(results).text());
    if (error !== undefined) throw new OperatingError("internal", error);
    return Number(values[0]?.[0]);
  }

  async create({ name, settings, ...client }: CreateRequest): Promise<CatalogResult> {
    assertName(name);
    const { foreignKeys } = await this.#options.opened().stateMachine.stats();
    return await this.#write({
      kind: "create_database",
      name,
      nonce: settings.epoch,
      foreignKeys,
      settings,
    }, client).then(resultOf);
  }

  async fork(request: ForkRequest): Promise<CatalogResult> {
    const fork = { startedMs: this.#options.opened().status.clock.monotonicMs() };
    this.#forks.add(fork);
    return await this.#options.whenHealed(request, () => this.#fork(request))
      .finally(() => this.#forks.delete(fork));
  }

  async #fork(request: ForkRequest): Promise<CatalogResult> {
    const { name } = request;
    assertName(name);
    // The copy must have all acknowledged writes, so this node catches up in any case.
    const isTaken = await this.latest(name) !== undefined;
    // In this order, a name that an earlier attempt has taken is never reported as an error.
    const earlier = await this.recall(request);
    if (earlier !== undefined) return earlier;
    if (isTaken) {
      throw new OperatingError("bad_request", nameTakenText(name));
    }
    // A node never repeats a fork, which therefore needs no id of its own.
    return await resultOf(await this.#options.opened().loads.fork(request));
  }

  async change(
    command: ConfigureDatabaseCommand | DropDatabaseCommand,
    client: CatalogClient = {},
  ): Promise<CatalogResult> {
    const response = await this.#write(command, client);
    const { status, reads } = this.#options.opened();
    reads.local?.onResponse(response, command.id);
    await status.clock.sleep(SETTLE_MS);
    // The change has taken effect, even if this node cannot apply it now.
    await failureOf(reads.untilApplied(logIndex(response.raftIndex), OWN_APPLY_MS_MAX));
    return await resultOf(response);
  }

  async drop(name: string, client: CatalogClient): Promise<boolean> {
    // A new leader may not have applied the database's protection yet, but a full disk must not prevent a drop.
    await Promise.race([
      failureOf(this.#options.catchUp()),
      this.#options.opened().status.clock.sleep(OWN_APPLY_MS_MAX),
    ]);
    const refusal = dropRefusal(this.#list.find(name));
    if (refusal !== undefined && await this.recall(client) === undefined) throw refusal;
    if (refusal !== undefined) return true;
    // A node with a full disk may be unable to catch up, so it first tries the id that it knows.
    return await this.#tryDrop(this.#list.find(name), client) ||
      await this.#tryDrop(await this.latest(name), client) ||
      await this.recall(client) !== undefined;
  }

  async #tryDrop(database: NamedDatabase | undefined, client: CatalogClient): Promise<boolean> {
    if (database === undefined) return false;
    const failure = await failureOf(
      this.change({ kind: "drop_database", id: database.id }, client),
    );
    if (failure !== undefined && !hasReason(failure, "no_database")) throw failure;
    return failure === undefined;
  }

  async recall({ key, credentials }: CatalogClient): Promise<CatalogResult> {
    if (key === undefined || !this.isInUse) return undefined;
    // Only the writer has the stored results. A drop gets there even on a full disk.
    const request = { ...key, isLookup: true };
    return await this.#send({ kind: "drop_database", id: DEFAULT_DATABASE, request }, credentials)
      .then(resultOf);
  }

  get #list(): NamedList {
    return this.#options.opened().stateMachine.named;
  }

  async #write(
    command: CatalogCommand,
    { key, credentials }: CatalogClient,
  ): Promise<DatabaseResponse> {
    const { status, forwarding } = this.#options.opened();
    const request = key ?? { id: forwarding.newRequestId(), afterIndex: status.commitIndex };
    return await this.#send({ ...command, request }, credentials);
  }

  #send(command: CatalogCommand, credentials: string | undefined): Promise<DatabaseResponse> {
    return this.#options.opened().forwarding.write({
      payload: encodeCommand(command),
      format: 0,
      // A session would have to be opened in the default database, which a full disk prevents.
      hasIdempotencyKey: true,
      timeoutMs: undefined,
      credentials,
    });
  }
}

function assertName(name: string): void {
  const problem = nameProblem(name);
  if (problem !== undefined) throw new OperatingError("bad_request", problem);
}

async function resultOf({ results }: DatabaseResponse): Promise<CatalogResult> {
  return JSON.parse(typeof results === "string" ? results : await new Response(results).text())[0];
}
