/**
 * Tests `--raft-apply-timeout` on a whole node with the real Raft core. While the disk hangs, a
 * queued write is rejected on time, and the write that is being synced is not.
 */
import { deepStrictEqual } from "node:assert/strict";
import { type LogIndex, logIndex, nodeId, term } from "../../../base/names/ids.ts";
import { encodeExecuteBody } from "../../../command/parsing/execute_body.ts";
import { FakeClock } from "../../../base/os/testing/fake_clock.ts";
import { encodeConfiguration } from "../../../raft/membership/configuration.ts";
import type { ApplyEntry } from "../../ports/apply.ts";
import type { LogEntry, LogPort } from "../../ports/log.ts";
import type { StateMachinePort } from "../../ports/state_machine.ts";
import type { ExposedNode } from "../../testing/exposed_node.ts";
import { makeTestNode, NO_CRASHES, NO_NAMED } from "../../testing/fakes.ts";
import { FEATURE_LEVEL } from "../../../command/feature_level.ts";

const APPLY_TIMEOUT_MS = 5_000;
const CONFIGURATION = encodeConfiguration({
  voters: [nodeId(1)],
  votersOutgoing: [],
  learners: [],
  learnersNext: [],
  autoLeave: false,
});

/** A disk that can be made to hang. */
class HangingDisk {
  readonly entries: LogEntry[] = [];
  #hanging: PromiseWithResolvers<void> | undefined;

  hang(): void {
    this.#hanging = Promise.withResolvers();
  }

  recover(): void {
    this.#hanging?.resolve();
    this.#hanging = undefined;
  }

  /** Implements only the members that a node calls for writes. */
  log(): LogPort {
    const { entries } = this;
    const last = (): LogIndex => logIndex(entries.at(-1)?.index ?? 1);
    const port = {
      firstIndex: logIndex(2),
      get lastIndex(): LogIndex {
        return last();
      },
      snapshotPoint: {
        index: logIndex(1),
        term: term(1),
        configuration: CONFIGURATION,
        generation: 1,
      },
      term: (index: LogIndex) => index === 1 ? term(1) : entries[index - 2]?.term,
      append: (batch: { readonly entries: readonly LogEntry[] }) =>
        void entries.push(...batch.entries),
      sync: () => this.#hanging?.promise ?? Promise.resolve(),
    };
    return port as unknown as LogPort;
  }
}

function stateMachine(): StateMachinePort {
  const applied = {
    index: logIndex(1),
    term: term(1),
    entryChain: "",
    configuration: CONFIGURATION,
    featureLevel: FEATURE_LEVEL,
  };
  const port = {
    applied,
    hasFreeSpace: true,
    crashes: NO_CRASHES,
    named: NO_NAMED,
    pollWriter: () => "idle",
    readers: { setQueryTimeMs: () => {} },
    pending: {
      onLongWrite: () => {},
      onCostlyWork: () => {},
      interruptLongWrite: () => {},
      setLongWriteLimits: () => {},
    },
    apply: (entries: readonly ApplyEntry[]) =>
      Promise.resolve({
        appliedIndex: entries.at(-1)?.index,
        results: entries.map(({ format }) => format === undefined ? undefined : "[{}]"),
        blocked: undefined,
        diskFull: false,
      }),
  };
  return port as unknown as StateMachinePort;
}

function startNode(disk: HangingDisk, clock: FakeClock): ExposedNode {
  const hardState = { term: term(1), vote: nodeId(1), commit: logIndex(1) };
  const node = makeTestNode({
    log: Object.assign(disk.log(), { hardState }),
    stateMachine: stateMachine(),
    clock,
    applyTimeoutMs: APPLY_TIMEOUT_MS,
  });
  node.start();
  return node;
}

/** Runs pending microtasks. */
async function settle(): Promise<void> {
  for (let turn = 0; turn < 100; turn++) await Promise.resolve();
}

async function pass(clock: FakeClock, byMs: number): Promise<void> {
  for (let ms = 0; ms < byMs; ms += 50) {
    clock.advance(50);
    await settle();
  }
}

Deno.test("Node.write() times out only while it is queued for the log", async () => {
  const disk = new HangingDisk();
  const clock = new FakeClock();
  const node = startNode(disk, clock);
  await node.status.untilReady();
  const outcomes: string[] = [];
  const write = (name: string): void => {
    const body = { kind: "json", text: '["INSERT INTO t VALUES(1)"]' } as const;
    const payload = encodeExecuteBody({ body, transaction: false, rows: false, timeoutMs: 0 });
    node.writes.write(payload ?? new Uint8Array(), 0).then(
      ({ results }) => outcomes.push(`${name}: ${results}`),
      ({ code, message }) => outcomes.push(`${name}: ${code}, ${message}`),
    );
  };
  disk.hang();
  write("in the log");
  await settle();
  write("behind it");
  await pass(clock, APPLY_TIMEOUT_MS - 50);
  deepStrictEqual(outcomes, []);
  await pass(clock, 50);
  deepStrictEqual(outcomes, ["behind it: timeout, timed out enqueuing operation"]);
  disk.recover();
  await settle();
  deepStrictEqual(outcomes.slice(1), ["in the log: [{}]"]);
  await node.stop();
});
