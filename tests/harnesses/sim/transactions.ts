/**
 * In runs with real SQLite, clients that send concurrent, locked and plain transactions (F2, F6) to
 * any node that believes it is the leader. healing.ts checks them against a serial run.
 */
import { runInBackground } from "../../../src/base/async/background.ts";
import { hasReason } from "../../../src/base/errors/error_reasons.ts";
import { beginPlainly } from "../../../src/node/testing/plain_transaction.ts";
import { isCode, OperatingError } from "../../../src/base/errors/errors.ts";
import { NEW_CONNECTION } from "../../../src/command/connection_state.ts";
import {
  decodeRecords,
  RECORDS_FORMAT,
  type Results,
} from "../../../src/command/hrana/result_records.ts";
import type { RequestRouter } from "../../../src/node/requests/request_router.ts";
import {
  type RandomTransaction,
  randomTransaction,
  SERIAL_SCHEMA,
} from "../../support/serial_run.ts";
import type { Chance } from "./chance.ts";
import type { SimProcess } from "./sim_process.ts";
import type { World } from "./world.ts";

/** The mean time between two transactions. They begin whether or not the earlier ones have ended. */
const ARRIVAL_MS = 60;
const PAUSES_MS = [0, 0, 2, 10, 80];
const OPEN_MAX = 6;

export class Transactions {
  readonly #world: World;
  readonly #chance: Chance;
  readonly #openCounts = new WeakMap<SimProcess, number>();
  #hasSchema = false;
  #isOver = false;

  constructor(world: World) {
    this.#world = world;
    this.#chance = world.stream("random transactions");
  }

  begin(): void {
    const { options, timeline } = this.#world;
    if (!options.isSqlite || options.hasDatabases) return;
    timeline.after(this.#chance.waitMs(ARRIVAL_MS * (options.hasRepeats ? 5 : 1)), () => {
      if (this.#isOver) return;
      if (!this.#world.isLull) this.#act();
      this.begin();
    });
  }

  end(): void {
    this.#isOver = true;
  }

  #act(): void {
    const leaders = this.#world.running().filter(({ process }) => process?.node?.status.isLeader);
    const process = this.#chance.pick(leaders)?.process;
    process?.enter(() => {
      const count = () => this.#openCounts.get(process) ?? 0;
      if (count() >= OPEN_MAX) return;
      this.#openCounts.set(process, count() + 1);
      const done = this.#run(process).finally(() => this.#openCounts.set(process, count() - 1));
      runInBackground(done, (error) => process.failed(error));
    });
  }

  async #run(process: SimProcess): Promise<void> {
    const world = this.#world;
    const database = process.calls?.database as RequestRouter;
    const planned = randomTransaction(world.transactions.length + 1, this.#chance);
    world.transactions.push(planned);
    try {
      if (!this.#hasSchema) await execute(database, SERIAL_SCHEMA);
      this.#hasSchema ||= process.isAlive;
      if (planned.kind !== "plain") await this.#interact(process, database, planned);
      else planned.seen.push(...await execute(database, planned.statements));
      if (!process.isAlive) return;
      if (planned.outcome === "refused") return;
      planned.outcome = "done";
      world.count(`${planned.kind}Commits`);
    } catch (error) {
      if (!(error instanceof OperatingError)) throw error;
      if (hasReason(error, "transaction_conflict")) world.count("conflicts");
      if (process.isAlive && !mayHaveCommitted(error)) planned.outcome = "refused";
    }
  }

  async #interact(
    process: SimProcess,
    database: RequestRouter,
    planned: RandomTransaction,
  ): Promise<void> {
    const transaction = await beginPlainly(database.streams, {
      isConcurrent: planned.kind === "concurrent",
      beginsWriting: this.#chance.happens(0.3),
      entropy: this.#chance,
      onLockExpired: () => this.#world.count("locksLost"),
    });
    for (const sql of [...planned.statements, "COMMIT"]) {
      await process.clock.sleep(this.#chance.pick(PAUSES_MS) ?? 0);
      if (this.#chance.happens(0.02)) {
        planned.outcome = "refused";
        return void await transaction.rollback();
      }
      planned.seen.push(...valuesOf(await transaction.run(bodyOf([sql]))));
    }
  }
}

export function bodyOf(texts: readonly string[]) {
  const statements = texts.map((sql) => ({ sql, positional: [], named: [] }));
  return { kind: "parsed", statements, connection: NEW_CONNECTION } as const;
}

async function execute(
  database: RequestRouter,
  texts: readonly string[],
): Promise<readonly string[]> {
  const options = { transaction: true, format: RECORDS_FORMAT, timeoutMs: 0, rows: true };
  const { results } = await database.execute({ body: bodyOf(texts), ...options });
  return valuesOf(decodeRecords(results as string));
}

function valuesOf({ statements }: Results): readonly string[] {
  return statements.map(({ rows, error }) => {
    if (error !== undefined) throw new Error(`a valid statement failed: ${error.message}`);
    return rows.map((row) => JSON.parse(row)[0].value).join();
  });
}

/** A transaction reports a commit without a response as an interruption. */
export function mayHaveCommitted(error: OperatingError): boolean {
  return [error, error.cause].some((each) => isCode(each, "outcome_unknown"));
}
