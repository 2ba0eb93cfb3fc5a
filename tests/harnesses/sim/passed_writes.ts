/**
 * Writes sent to an arbitrary node. Either that node forwards the write to the leader, with
 * forwarded-write deduplication (X1), or the client attaches an idempotency key (X2) and retries on
 * other nodes until it gets a response. Each write must be applied once, whatever messages are
 * lost. Used only in runs with real SQLite, whose state stores the deduplication records.
 */
import { runInBackground } from "../../../src/base/async/background.ts";
import { OperatingError } from "../../../src/base/errors/errors.ts";
import { attachDedupId } from "../../../src/command/deduplication.ts";
import type { Chance } from "./chance.ts";
import type { SimProcess } from "./sim_process.ts";
import { faultOfAnswer } from "./sql_commands.ts";
import type { World } from "./world.ts";

const ANSWER_MS_MAX = 4000;
const ATTEMPTS_MAX = 6;

interface PassedWrite {
  readonly id: number;
  readonly payload: Uint8Array;
  readonly hasKey: boolean;
  readonly over: () => void;
  attempts: number;
  /** No more retries are sent. */
  isOver: boolean;
  answer: string | undefined;
}

export class PassedWrites {
  readonly #world: World;
  readonly #chance: Chance;

  constructor(world: World) {
    this.#world = world;
    this.#chance = world.stream("passed writes");
  }

  /** Sends write `id` to a random node and calls `over` when it is finished. */
  begin(id: number, command: Uint8Array, over: () => void): void {
    const hasKey = this.#chance.happens(0.5);
    const name = { kind: "key", user: "", key: `${id}`, format: 0 } as const;
    const payload = hasKey ? attachDedupId(command, name) : command;
    this.#send({ id, payload, hasKey, over, attempts: 0, isOver: false, answer: undefined });
  }

  #send(write: PassedWrite): void {
    const process = this.#chance.pick(this.#world.running())?.process;
    const attempt = ++write.attempts;
    const isTaken = process?.enter(() => {
      runInBackground(this.#pass(write, process), (error) => process.failed(error));
    });
    // A dead process never responds.
    this.#world.timeline.after(isTaken === true ? ANSWER_MS_MAX : 100, () => {
      if (write.isOver) return;
      const mayRepeat = write.hasKey || isTaken !== true;
      if (mayRepeat && attempt < ATTEMPTS_MAX) this.#send(write);
      else end(write);
    });
  }

  async #pass(write: PassedWrite, process: SimProcess): Promise<void> {
    const { judge, timeline } = this.#world;
    const { id, payload, hasKey: hasIdempotencyKey } = write;
    try {
      const passed = process.calls?.forwarding.write({
        payload,
        format: 0,
        hasIdempotencyKey,
        timeoutMs: ANSWER_MS_MAX,
      });
      if (passed === undefined) return;
      const { results, raftIndex: index } = await passed;
      if (!process.isAlive || typeof results !== "string") return;
      const fault = faultOfAnswer(id, results);
      if (fault !== undefined) judge.fail(fault);
      if (write.answer !== undefined && write.answer !== results) {
        judge.fail(`write ${id} was answered with ${write.answer}, then with ${results}`);
      }
      write.answer = results;
      end(write);
      this.#world.count("writesPassedOn");
      process.onSeen(index);
      judge.history.ack({ id, index, atMs: timeline.nowMs });
    } catch (error) {
      if (!(error instanceof OperatingError)) throw error;
      if (!process.isAlive) return;
      this.#world.trace.note("not_passed", process.machine.id, [id], () => `${id} ${error.code}`);
      // A SQL error is a result. A forwarded write may be in the log without being executed.
      const isRefused = hasIdempotencyKey && error.code !== "outcome_unknown" &&
        error.code !== "internal";
      if (!isRefused || write.attempts > 1 || write.isOver) return;
      judge.history.refuse(id);
      end(write);
    }
  }
}

function end(write: PassedWrite): void {
  if (!write.isOver) write.over();
  write.isOver = true;
}
