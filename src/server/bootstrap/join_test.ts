/**
 * How long a joining node retries: for the configured number of rounds, or indefinitely when it has
 * no alternative, as in quorum recovery (M3).
 */
import { deepStrictEqual, ok, rejects, strictEqual } from "node:assert/strict";
import { OperatingError } from "../../base/errors/errors.ts";
import { parseConfig } from "../../config/config.ts";
import { FakeClock } from "../../base/os/testing/fake_clock.ts";
import { Logger } from "../../base/telemetry/logger.ts";
import { fixedAddresses } from "../../services/discovery/discovery.ts";
import { joinCluster, type JoinOptions } from "./join.ts";

/** Tries to join through addresses that never admit this node. */
async function join({ clock, others, attemptsMax, call, message = /./ }: {
  readonly clock: FakeClock;
  readonly others: JoinOptions["others"];
  readonly attemptsMax: number;
  readonly call: (address: string) => Promise<never>;
  /** The expected error. */
  readonly message?: RegExp;
}): Promise<void> {
  const outcome = parseConfig({ argv: ["--join", "a:1", "/data"], environment: {} });
  ok(outcome.kind === "run");
  const joined = joinCluster({
    config: outcome.config,
    port: { identity: {}, call } as unknown as JoinOptions["port"],
    clock,
    logger: new Logger({
      level: "ERROR",
      format: "text",
      component: "test",
      sink: () => undefined,
      wallClockMs: () => 0,
    }),
    stop: new AbortController().signal,
    others,
    attemptsMax,
  });
  const refused = rejects(joined, { name: "FatalError", message });
  let isOver = false;
  void refused.finally(() => {
    isOver = true;
  });
  while (!isOver) {
    await new Promise((resolve) => setTimeout(resolve, 0));
    clock.advance(1_000);
  }
  await refused;
}

/**
 * Joins a node that is not ready for `questions` requests, then rejects.
 * @returns the requests sent.
 */
async function requestsSent(questions: number, attemptsMax: number): Promise<number> {
  let asked = 0;
  const call = (): Promise<never> => {
    asked += 1;
    const code = asked > questions ? "conflict" : "not_ready";
    return Promise.reject(new OperatingError(code, code));
  };
  await join({ clock: new FakeClock(), others: fixedAddresses(["a:1"]), attemptsMax, call });
  return asked;
}

Deno.test("joinCluster() gives up after the configured rounds, or never if they are unlimited", async () => {
  const round = await requestsSent(Infinity, 1);
  strictEqual(await requestsSent(Infinity, 3), 3 * round);
  strictEqual(await requestsSent(20 * round, Infinity), 20 * round + 1);
});

Deno.test("joinCluster() tries the next address after one that does not respond", async () => {
  const clock = new FakeClock();
  const asked: string[] = [];
  const call = async (address: string): Promise<never> => {
    asked.push(address);
    if (address === "b:1") throw new OperatingError("conflict", "refused");
    await clock.sleep(30_000);
    throw new OperatingError("not_ready", "silent");
  };
  await join({ clock, others: fixedAddresses(["a:1", "b:1"]), attemptsMax: 1, call });
  deepStrictEqual(asked, ["a:1", "b:1"]);
});

Deno.test("joinCluster() fails with the error of the address lookup", async () => {
  await join({
    clock: new FakeClock(),
    others: { find: () => Promise.reject(new OperatingError("not_ready", "no such name")) },
    attemptsMax: 2,
    call: () => Promise.reject(new Error("no node is contacted")),
    message: /after 2 rounds: no such name$/,
  });
});
