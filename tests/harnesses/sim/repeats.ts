/**
 * libSQL clients whose requests are lost, repeated, delayed and sent to two nodes (X3, F7). They take
 * every error but an unknown outcome as final, as an operator does a cancel, and healing.ts checks that against a serial run.
 */
import { catchProtocolError, protocolErrorOf } from "../../../src/api/hrana/protocol/errors.ts";
import type { Outcome, PipelineResponse } from "../../../src/api/hrana/protocol/response.ts";
import { Caller } from "../../../src/api/hrana/stream/caller.ts";
import { runInBackground } from "../../../src/base/async/background.ts";
import { PATTERNS } from "../../../src/base/errors/error_reasons.ts";
import { OperatingError } from "../../../src/base/errors/errors.ts";
import { isWrite } from "../../../src/base/sql_text/access.ts";
import { attemptAt } from "../../../src/command/request.ts";
import { type RandomTransaction, randomTransaction } from "../../support/serial_run.ts";
import type { Chance } from "./chance.ts";
import { drainMicrotasks } from "./traps.ts";
import type { World } from "./world.ts";

const CLIENTS = 3;
const ATTEMPTS_MAX = 12;
const PATIENCES_MS = [20, 300, 1_500];
const PAUSES_MS = [0, 0, 2, 10, 80];
const DELAYS_MS = [0, 0, 0, 0, 0, 1, 1, 5, 50, 600];
/** By then, its client has closed the connection of an attempt. */
const OPEN_MS_MAX = 3_000;
const UNANSWERED = /^(OUTCOME_UNKNOWN|STREAM_UNREACHABLE|NOT_LEADER|NOT_READY)$/;

/** Valid statements get such a code only if they run twice. */
const UNEXPECTED = /^(?!SQLITE_BUSY|SQLITE_FULL)(?:SQL|HRANA|BATON)/;

/** Longer than a stream may be idle. */
const EXPIRY_MS = 2_500;

interface Request {
  /** Its attempts are told apart by their address. Those in this set belong to the transaction. */
  readonly addresses: Set<string>;
  readonly baton: string | undefined;
  readonly statements: readonly string[];
  readonly key: { readonly id: string; readonly timeMs: number };
}

interface Reply {
  readonly baton?: string | undefined;
  readonly address?: string;
  readonly values: readonly string[];
  readonly code?: string;
  readonly message?: string;
}

export class Repeats {
  readonly #world: World;
  readonly #chance: Chance;
  /** The addresses of the transactions that an operator has tried to cancel. */
  readonly #targets = new WeakSet<ReadonlySet<string>>();
  #isOver = false;
  #lastKey = 0;
  #lastAttempt = 0;

  constructor(world: World) {
    this.#world = world;
    this.#chance = world.stream("repeats");
  }

  begin(): void {
    if (!this.#world.options.hasRepeats) return;
    for (let count = 0; count < CLIENTS; count++) {
      runInBackground(this.#work(), (error) => this.#world.judge.fail(`a client has ${error}`));
    }
  }

  end(): void {
    this.#isOver = true;
  }

  async #work(): Promise<void> {
    const { transactions } = this.#world;
    for (let hasSchema = false; !this.#isOver; await this.#sleep(this.#chance.waitMs(40))) {
      hasSchema ||= transactions.some(({ outcome }) => outcome === "done");
      if (!hasSchema) continue;
      const planned = randomTransaction(transactions.length + 1, this.#chance);
      transactions.push(planned);
      const addresses = new Set<string>();
      const canceled = this.#chance.happens(0.15) && this.#cancel(addresses);
      await this.#run(planned, addresses);
      if (!await Promise.race([canceled, this.#sleep(0)])) continue;
      this.#world.count("repeatsCanceled");
      if (planned.outcome === "done" && planned.statements.some(isWrite)) {
        this.#world.judge.fail(`transaction ${planned.id} has committed after its cancel`);
      }
      if (planned.outcome === "unknown") planned.outcome = "refused";
    }
  }

  /** @returns whether a node has reported the transaction as aborted. Never settles if that node dies. */
  async #cancel(addresses: ReadonlySet<string>): Promise<boolean> {
    await this.#sleep(this.#chance.below(150));
    for (const { process } of this.#world.running()) {
      const activities = process?.calls?.database.activities;
      const found = activities?.list().find(({ work }) =>
        work.describe().kind === "transaction" && addresses.has(work.client.address ?? "")
      );
      if (found === undefined) continue;
      this.#targets.add(addresses);
      const { promise, resolve } = Promise.withResolvers<unknown>();
      process?.plan(0, () => resolve(activities?.cancel(found.number, () => Promise.resolve())));
      return await promise === "aborted";
    }
    return false;
  }

  async #run(planned: RandomTransaction, addresses: Set<string>): Promise<void> {
    const chance = this.#chance;
    const mode = planned.kind === "concurrent" ? "CONCURRENT" : chance.pick(["IMMEDIATE", ""]);
    const all = [`BEGIN ${mode}`, ...planned.statements, "COMMIT"];
    let baton: string | undefined;
    for (let at = 0; at < all.length;) {
      const count = planned.kind === "plain" ? all.length : chance.pick([1, 1, 1, 2, 3]) ?? 1;
      const statements = all.slice(at, at + count);
      const commits = statements.at(-1) === "COMMIT";
      planned.outcome = commits ? "unknown" : "refused";
      // An impatient client rolls back while its request is still on its way.
      const isImpatient = baton !== undefined && chance.happens(0.1);
      const reply = await this.#send(
        { baton, statements, addresses },
        isImpatient ? 1 : ATTEMPTS_MAX,
      );
      if (reply !== undefined && reply.code === undefined) {
        planned.seen.push(...reply.values.slice(at === 0 ? 1 : 0));
        [baton, at] = [reply.baton, at + count];
        addresses.add(reply.address ?? "");
        await this.#sleep(chance.happens(0.01) ? EXPIRY_MS : chance.pick(PAUSES_MS) ?? 0);
        continue;
      }
      // The key has the time of a node whose clock has jumped.
      const isAhead = PATTERNS.futureKey.test(reply?.message ?? "");
      const isCanceled = reply?.code === "SQLITE_INTERRUPT" && this.#targets.has(addresses);
      if (UNEXPECTED.test(reply?.code ?? "") && !isAhead && !isCanceled) {
        this.#world.judge.fail(`transaction ${planned.id} has got ${reply?.code}`);
      }
      if (reply !== undefined) planned.outcome = "refused";
      baton = reply?.baton ?? baton;
      const ended = baton === undefined
        ? undefined
        : await this.#send({ baton, statements: ["ROLLBACK"], addresses }, 3);
      if (ended !== undefined && ended.code === undefined) planned.outcome = "refused";
      return this.#world.count(planned.outcome === "refused" ? "repeatsRefused" : "repeatsUnknown");
    }
    planned.outcome = "done";
    this.#world.count("repeatsCommitted");
  }

  /** @returns undefined if no node has answered. */
  async #send(
    content: Omit<Request, "key">,
    attempts: number,
  ): Promise<Reply | undefined> {
    const chance = this.#chance;
    const timeMs = chance.pick(this.#world.running())?.process?.node?.writes.timeMs ?? 0;
    const request = { ...content, key: { id: `key-${++this.#lastKey}`, timeMs } };
    for (let count = 0; count < attempts && !this.#isOver; count++) {
      if (count > 0) this.#world.count("repeats");
      const isDoubled = chance.happens(0.15);
      const replies = [this.#attempt(request, count === 0 && !isDoubled)];
      if (isDoubled) replies.push(this.#attempt(request, false));
      const reply = await Promise.race([...replies, this.#sleep(chance.pick(PATIENCES_MS) ?? 0)]);
      if (reply !== undefined && !UNANSWERED.test(reply.code ?? "")) return reply;
      const { idGenerationMs = 0 } = this.#world.options;
      const isAway = idGenerationMs > 0 && chance.happens(0.1);
      await this.#sleep(isAway ? 2 * idGenerationMs : 10 * count);
    }
    return undefined;
  }

  /** Never settles if the request or the response is lost. */
  #attempt({ baton, statements, key, addresses }: Request, isFirst: boolean): Promise<Reply> {
    const [world, chance] = [this.#world, this.#chance];
    const { promise, resolve } = Promise.withResolvers<Reply>();
    const process = chance.happens(0.4) ? world.leader() : chance.pick(world.running())?.process;
    const attempt = attemptAt(key.timeMs, key.id, isFirst);
    const address = `${++this.#lastAttempt}`;
    // Each attempt of a BEGIN gives another transaction, unless its request also commits.
    if (baton !== undefined || statements.at(-1) === "COMMIT") addresses.add(address);
    const caller = new Caller({ credentials: undefined, mayWrite: true, attempt, address });
    const note = (text: () => string): void =>
      world.trace.note("pipeline", process?.machine.id ?? 0, [], () => `${key.id} ${text()}`);
    const respond = (reply: Reply): void => {
      note(() => `gets ${reply.values.join(";")} ${reply.code ?? ""} ${reply.message ?? ""}`);
      if (/too old/.test(reply.message ?? "")) world.count("repeatsForgotten");
      if (process?.isAlive && !chance.happens(0.08)) {
        this.#after(1, () => resolve({ ...reply, address }));
      }
    };
    const onError = (error: unknown): void => {
      if (!(error instanceof OperatingError)) process?.failed(error);
      else if (protocolErrorOf(error)) respond({ values: [], ...catchProtocolError(error) });
    };
    if (chance.happens(0.03)) return promise;
    process?.plan(chance.pick(DELAYS_MS) ?? 0, () => {
      if (this.#isOver) return;
      note(() => `${isFirst ? "first " : ""}sends ${statements.join("; ")}`);
      let isDone = false;
      const run = Promise.try(() =>
        process.calls?.pipelines.run(pipelineOf(baton, statements), caller)
      )
        .finally(() => isDone = true);
      run.then(
        (response) => response && !caller.isDisconnected && respond(replyOf(response)),
        onError,
      );
      process.plan(
        chance.happens(0.03) ? chance.below(20) : OPEN_MS_MAX,
        () => isDone || caller.disconnect(),
      );
    });
    return promise;
  }

  #sleep(delayMs: number): Promise<undefined> {
    return new Promise((resolve) => this.#after(delayMs, () => resolve(undefined)));
  }

  #after(delayMs: number, work: () => void): void {
    this.#world.timeline.after(delayMs, () => {
      work();
      drainMicrotasks();
    });
  }
}

/** One batch, which stops at the first error. */
export function pipelineOf(baton: string | undefined, statements: readonly string[]) {
  const steps = statements.map((sql, at) => ({
    stmt: { sql },
    condition: at === 0 ? null : { type: "ok", step: at - 1 },
  }));
  return { baton, requests: [{ type: "batch", batch: { steps } }] };
}

export function replyOf({ baton, results: [result] }: PipelineResponse): Reply {
  const outcomes = (result?.kind === "batch" ? result.outcomes : [result]) as Outcome[];
  const error = outcomes.find((each) => each?.kind === "error")?.error;
  const values = outcomes.map((each) =>
    each?.kind === "ok" ? each.rows.map((row) => JSON.parse(row)[0].value).join() : ""
  );
  return { baton, values, ...error };
}
