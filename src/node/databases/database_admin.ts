/** Finds, creates, forks, configures and drops named databases, for the clients of any node. */
import { OperatingError } from "../../base/errors.ts";
import { blockedText, nameProblem, nameTakenText } from "../../base/named_database.ts";
import type { Eventual } from "../../base/when_known.ts";
import type {
  Command,
  ConfigureDatabaseCommand,
  DropDatabaseCommand,
} from "../../command/command.ts";
import { encodeCommand } from "../../command/command_encoder.ts";
import { DEFAULT_DATABASE, unknownDatabase } from "../../command/database_id.ts";
import { FEATURE_LEVEL_DATABASES } from "../../command/feature_level.ts";
import { OWN_READ, ownRequest, ownResults } from "../../command/hrana/own_statements.ts";
import type { CreateRequest, ForkRequest } from "../../command/request.ts";
import type { DatabasesPort, DataPort } from "../client_ports.ts";
import type { Forwarding } from "../forwarding/forwarding.ts";
import type { Loads } from "../load/loads.ts";
import type { Node } from "../node.ts";
import type { NamedDatabase, NamedList, QueryPort } from "../ports.ts";
import { writeRefusal } from "./write_limits.ts";

/**
 * Other nodes find a database in their own list, without asking the leader. A change of what they know is
 * reported this much later, when healthy followers have applied it (apply/apply_delay.ts).
 */
const SETTLE_MS = 100;

const USED_BYTES =
  "SELECT (page_count - freelist_count) * page_size FROM pragma_page_count, pragma_freelist_count, pragma_page_size";

export interface DatabaseAdminOptions extends Pick<DataPort, "query"> {
  /** @throws {OperatingError} `not_ready` during startup. */
  readonly opened: () => Pick<Node, "status"> & {
    readonly stateMachine: QueryPort;
    readonly forwarding: Forwarding;
    readonly loads: Loads;
  };
  /** Waits until all acknowledged writes are applied here. */
  readonly catchUp: () => Promise<void>;
}

/** One per process. */
export class DatabaseAdmin implements DatabasesPort {
  readonly #options: DatabaseAdminOptions;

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
    return this.#list.find(key) ?? this.latest(key);
  }

  async latest(key: string | number): Promise<NamedDatabase | undefined> {
    await this.#options.catchUp();
    return this.#list.find(key);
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

  assertAdmitted({ id, settings: before }: NamedDatabase): void {
    const settings = this.#list.find(id)?.settings;
    if (settings === undefined) throw unknownDatabase();
    if (
      settings.epoch !== before.epoch || before.acceptsNameTokens && !settings.acceptsNameTokens
    ) {
      throw new OperatingError("unauthorized", "The tokens of this database were revoked");
    }
  }

  async list(): Promise<readonly NamedDatabase[]> {
    await this.#options.catchUp();
    return this.#list.list();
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

  async create({ name, settings, credentials }: CreateRequest): Promise<void> {
    this.#assertMayCreate(name);
    const { foreignKeys } = await this.#options.opened().stateMachine.stats();
    await this.#write({
      kind: "create_database",
      name,
      nonce: settings.epoch,
      foreignKeys,
      settings,
    }, credentials);
  }

  async fork(request: ForkRequest): Promise<void> {
    const { name } = request;
    this.#assertMayCreate(name);
    // The copy must have all acknowledged writes, so this node catches up in any case.
    if (await this.latest(name) !== undefined) {
      throw new OperatingError("bad_request", nameTakenText(name));
    }
    await this.#options.opened().loads.fork(request);
  }

  async change(
    command: ConfigureDatabaseCommand | DropDatabaseCommand,
    credentials: string | undefined,
  ): Promise<void> {
    await this.#write(command, credentials);
    await this.#options.opened().status.clock.sleep(SETTLE_MS);
    await this.#options.catchUp();
  }

  get #list(): NamedList {
    return this.#options.opened().stateMachine.named;
  }

  #assertMayCreate(name: string): void {
    const problem = nameProblem(name);
    if (problem !== undefined) throw new OperatingError("bad_request", problem);
    if (this.#options.opened().status.featureLevel >= FEATURE_LEVEL_DATABASES) return;
    throw new OperatingError(
      "conflict",
      "Cannot create a database while the cluster has nodes before Dust 0.5: finish the upgrade first",
    );
  }

  /** Each of these commands may be repeated. */
  async #write(command: Command, credentials: string | undefined): Promise<void> {
    const payload = encodeCommand(command);
    await this.#options.opened().forwarding.write({
      payload,
      format: 0,
      hasIdempotencyKey: true,
      timeoutMs: undefined,
      credentials,
    });
  }
}
