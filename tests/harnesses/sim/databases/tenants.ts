/**
 * Clients that create, fork, load, configure, write and drop databases through any node. They do not wait for each
 * other. An acknowledged request must have taken effect on its own database, and a refused one on none.
 */
import { beginPlainly } from "../../../../src/node/testing/plain_transaction.ts";
import type { RequestRouter } from "../../../../src/node/requests/request_router.ts";
import { Connection } from "../../../../src/sqlite/connection.ts";
import { testLibrary } from "../../../../src/sqlite/testing/fixtures.ts";
import type { Chance } from "../chance.ts";
import type { SimProcess } from "../sim_process.ts";
import { bodyOf, mayHaveCommitted } from "../transactions.ts";
import type { World } from "../world.ts";
import { OpenDatabases } from "./open_databases.ts";
import { TABLE, type TenantRequest, writeOf } from "./reference.ts";
import { notLeader, OperatingError } from "../../../../src/base/errors/errors.ts";
import { runInBackground } from "../../../../src/base/async/background.ts";
import { INITIAL_SETTINGS } from "../../../../src/base/names/named_database.ts";
import { RECORDS_FORMAT } from "../../../../src/command/hrana/result_records.ts";
import { contentOf } from "../../../../src/state_machine/testing/fixtures.ts";

const ARRIVAL_MS = 200;
const NAMES = ["a", "b", "c", "d", "e"];
const WEIGHTS = {
  create: 4,
  fork: 3,
  drop: 2,
  configure: 6,
  file: 1,
  sql: 1,
  transaction: 3,
  write: 16,
};
type Kind = keyof typeof WEIGHTS;
const KINDS = Object.entries(WEIGHTS).flatMap(([kind, count]) =>
  Array<Kind>(count).fill(kind as Kind)
);

const COUNTERS = {
  create: "databasesCreated",
  fork: "databasesForked",
  drop: "databasesDropped",
  configure: "databasesConfigured",
  file: "loadsAcked",
  sql: "loadsAcked",
  transaction: "lockedCommits",
  write: "writesAcked",
} as const;

export class Tenants {
  readonly #world: World;
  readonly #chance: Chance;
  readonly #answers: { request: TenantRequest; kind: Kind; refusal?: OperatingError }[] = [];
  #lastId = 0;
  #floor = 0;
  #isOver = false;

  constructor(world: World) {
    this.#world = world;
    this.#chance = world.stream("tenants");
  }

  begin(): void {
    const { options, timeline } = this.#world;
    if (options.hasDatabases !== true) return;
    timeline.after(this.#chance.waitMs(ARRIVAL_MS), () => {
      if (this.#isOver) return;
      this.#compareSettings();
      const process = this.#chance.pick(this.#world.running())?.process;
      process?.enter(() => runInBackground(this.#act(process), (error) => process.failed(error)));
      this.begin();
    });
  }

  end(): void {
    this.#isOver = true;
  }

  /** Call it last: a sole voter answers before it has applied an entry (D1). */
  check(): void {
    const { judge, reference } = this.#world;
    for (const { request: { id, database }, kind, refusal } of this.#answers) {
      const isGone = reference.rowsAt(database) === undefined;
      const on = reference.done.get(id);
      const isRight = kind === "drop"
        ? refusal !== undefined || isGone
        : refusal !== undefined
        ? on === undefined
        : kind === "create" || kind === "fork"
        ? on !== undefined
        : on === database;
      if (isRight) continue;
      judge.fail(
        `${kind} ${id} for ${database} took effect on ${on}; its answer: ${refusal ?? "done"}`,
      );
    }
    this.#compareSettings();
    this.#compareReplicas();
  }

  /** Each request sets an epoch of its own, so one that applies twice brings an old epoch back. */
  #compareSettings(): void {
    const { judge, reference } = this.#world;
    for (const { id: node, process } of this.#world.running()) {
      const catalog = process?.database instanceof OpenDatabases
        ? process.database.capture()
        : undefined;
      if (catalog === undefined) continue;
      for (const { id, settings: { epoch } } of catalog.databases) {
        const expected = reference.epochAt(id, catalog.position.appliedIndex);
        if (epoch !== expected) {
          judge.fail(`on node ${node}, database ${id} has the epoch ${epoch}, not ${expected}`);
        }
      }
    }
  }

  /** This includes the system tables of the named databases. */
  #compareReplicas(): void {
    const { judge } = this.#world;
    const texts = new Map<number, string>();
    for (const { id, process } of this.#world.running()) {
      const database = process?.database;
      if (!(database instanceof OpenDatabases)) continue;
      if (database.state.index !== judge.history.commitMax) continue;
      try {
        database.check();
      } catch (error) {
        process?.failed(error);
      }
      for (const [number, path] of database.paths) {
        // healing.ts has checked that for the members.
        if (!database.isIntact(number)) continue;
        const [text, other = text] = [contentOf(path), texts.get(number)];
        if (number > 0 && text !== other) {
          judge.fail(`node ${id} has\n${text}\nand another\n${other}`);
        }
        texts.set(number, text);
      }
    }
  }

  async #act(process: SimProcess): Promise<void> {
    const { reference } = this.#world;
    const kind = this.#chance.pick(KINDS) ?? "write";
    const database = parseInt(this.#chance.pick(["0", ...reference.listAt()]) ?? "");
    // clients.ts has tables of its own in the default database.
    if (database === 0 && (kind === "drop" || kind === "file" || kind === "configure")) return;
    if (kind === "transaction" && process.node?.status.isLeader !== true) return;
    await this.request(process, kind, database);
  }

  /** @returns the error, unless the request was acknowledged. */
  async request(
    process: SimProcess,
    kind: Kind,
    database: number,
  ): Promise<OperatingError | undefined> {
    const { trace } = this.#world;
    const request = { id: ++this.#lastId, database, floor: this.#floor };
    trace.note(`tenant_${kind}`, process.machine.id, [request.id, database]);
    try {
      // As a route does.
      await process.calls?.database.named.require(database);
      const response = await this.#send(process, kind, request);
      if (!process.isAlive) return notLeader();
      this.#floor = Math.max(this.#floor, response?.raftIndex ?? 0);
      process.onSeen(response?.raftIndex ?? 0, database);
      this.#answers.push({ request, kind });
      this.#world.count(COUNTERS[kind]);
      return undefined;
    } catch (error) {
      if (!(error instanceof OperatingError)) throw error;
      trace.note(
        "tenant_refused",
        process.machine.id,
        [request.id],
        () => `${request.id} ${error}`,
      );
      if (!process.isAlive || mayHaveCommitted(error)) return error;
      this.#answers.push({ request, kind, refusal: error });
      return error;
    }
  }

  async #send(
    process: SimProcess,
    kind: Kind,
    request: TenantRequest,
  ): Promise<{ raftIndex: number } | void> {
    const node = process.calls?.database as RequestRouter;
    const { id, database } = request;
    const { signal } = new AbortController();
    const texts = [TABLE, writeOf(id)];
    const made = {
      name: `${this.#chance.pick(NAMES)}`,
      settings: { ...INITIAL_SETTINGS, epoch: String(id) },
    };
    this.#world.reference.loads.set(signal, request);
    switch (kind) {
      case "create":
        return void await node.named.create(made);
      case "fork":
        return void await node.named.fork({ ...made, database, signal });
      case "configure":
        return void await node.named.change({
          kind: "configure_database",
          id: database,
          settings: made.settings,
        }, undefined);
      case "drop":
        return void await node.named.change({ kind: "drop_database", id: database }, undefined);
      case "write":
        return await node.execute({
          database,
          body: bodyOf(texts),
          transaction: true,
          format: RECORDS_FORMAT,
          timeoutMs: 0,
        });
      case "transaction": {
        const transaction = await beginPlainly(node.streams, { database, entropy: this.#chance });
        for (const sql of [...texts, "COMMIT"]) {
          await transaction.run(bodyOf([sql]));
          await process.clock.sleep(this.#chance.pick([0, 10, 300]) ?? 0);
        }
        return;
      }
      default: {
        const bytes = kind === "sql"
          ? new TextEncoder().encode(texts.join(";"))
          : this.#fileFor(request, process);
        const content = ReadableStream.from([bytes]);
        return await node.load({
          kind,
          database,
          content,
          signal,
          expectedBytes: 0,
          format: 0,
          timeoutMs: 0,
        });
      }
    }
  }

  #fileFor(request: TenantRequest, { machine }: SimProcess): Uint8Array {
    const path = `${this.#world.folderOf(machine.id)}/upload-${request.id}`;
    const file = Connection.open(testLibrary(), { path, mode: "create" });
    request.rows = `(1,${request.id})`;
    file.exec(`${TABLE}; INSERT INTO tenant VALUES${request.rows}`);
    file.close();
    return Deno.readFileSync(path);
  }
}
