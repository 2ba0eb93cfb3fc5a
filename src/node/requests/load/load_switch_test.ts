import { deepStrictEqual, strictEqual } from "node:assert/strict";
import { notLeader, OperatingError } from "../../../base/errors/errors.ts";
import { FakeClock } from "../../../base/os/testing/fake_clock.ts";
import { settle } from "../../testing/fakes.ts";
import { LoadProgress } from "./load_progress.ts";
import { LoadSwitch, type LoadSwitchOptions } from "./load_switch.ts";

const NAME = `3-${"a".repeat(32)}`;
const LOAD = { database: 0, entry: { index: 11, payload: new Uint8Array() }, name: NAME };

/** A follower in term 3 that has applied entry 10, and has one staged file. */
class Scene {
  readonly calls: string[] = [];
  readonly applied = { index: 10, term: 3 };
  /** The leader's response about the file; undefined if there is none. */
  endIndex: number | undefined = 0;
  isFull = false;
  readonly files = {
    stagedNames: [NAME],
    install: (): Promise<object> => {
      if (this.isFull) return Promise.reject(new OperatingError("disk_full", "no space"));
      return this.#call("install").then(() => ({ snapshot: { index: 11 }, result: "[]" }));
    },
    remove: (): Promise<void> => {
      this.files.stagedNames = [];
      return this.#call("remove");
    },
  };
  readonly applyQueue = {
    awaitedLoad: undefined as typeof LOAD | undefined,
    finishLoad: (): void => {
      this.applyQueue.awaitedLoad = undefined;
      this.calls.push("finish");
    },
  };
  readonly node = {
    clock: new FakeClock(),
    leaderId: 2,
    isLeader: false,
    isQuarantined: false,
  };
  readonly #log = {
    firstIndex: 1,
    hardState: { commit: 10 },
    saveSnapshotRecord: (): Promise<void> => this.#call("record"),
  };
  readonly #switch = new LoadSwitch({
    status: this.node,
    apply: this.applyQueue,
    runExclusive: (work: () => Promise<void>) => work(),
    isTrusted: () => !this.node.isQuarantined,
    files: this.files,
    log: this.#log,
    stateMachine: {
      applied: this.applied,
      activateGeneration: () => this.#call("activate"),
      releaseGenerations: () => Promise.resolve(),
    },
    progress: new LoadProgress(),
    endIndexOf: () =>
      this.endIndex === undefined ? Promise.reject(notLeader()) : Promise.resolve(this.endIndex),
    dropLog: () => {
      this.#log.firstIndex = 12;
      return this.#call("drop log");
    },
    onSwitched: () => {},
    onFull: () => this.calls.push("full"),
    onFatal: (error: unknown) => this.calls.push(`fatal ${error}`),
  } as unknown as LoadSwitchOptions);

  #call(name: string): Promise<void> {
    this.calls.push(name);
    return Promise.resolve();
  }

  /** Ticks once, after a pause. @returns the calls that this has caused. */
  async tick(pauseMs = 1_000): Promise<string[]> {
    await this.node.clock.advance(pauseMs);
    this.#switch.onTick(this.node.clock.monotonicMs());
    await settle();
    return this.calls.splice(0);
  }
}

Deno.test("LoadSwitch keeps the staged file until the log names the new database (S6)", async () => {
  const scene = new Scene();
  scene.applyQueue.awaitedLoad = LOAD;
  scene.isFull = true;
  deepStrictEqual(await scene.tick(), ["full"]);
  scene.isFull = false;
  const calls = [...await scene.tick(), ...await scene.tick(), ...await scene.tick()];
  deepStrictEqual(calls, ["install", "record", "remove", "activate", "finish", "drop log"]);
});

Deno.test("LoadSwitch does not switch in quarantine, or without the file (S6)", async () => {
  const scene = new Scene();
  scene.applyQueue.awaitedLoad = LOAD;
  scene.node.isQuarantined = true;
  deepStrictEqual(await scene.tick(), []);
  scene.node.isQuarantined = false;
  scene.files.stagedNames = [];
  deepStrictEqual(await scene.tick(), []);
});

Deno.test("LoadSwitch deletes a staged file only once no entry can name it (S6)", async () => {
  const scene = new Scene();
  for (const endIndex of [0, undefined, 11]) {
    scene.endIndex = endIndex;
    deepStrictEqual(await scene.tick(), [], `end index ${endIndex}`);
  }
  scene.applied.index = 11;
  deepStrictEqual(await scene.tick(), ["remove"]);
});

Deno.test("LoadSwitch deletes the file of an earlier term without asking the leader (S6)", async () => {
  const scene = new Scene();
  scene.endIndex = undefined;
  scene.applied.term = 4;
  await scene.tick();
  strictEqual(scene.files.stagedNames.length, 0);
});

Deno.test("LoadSwitch drops the log at the first tick after the switch (S6)", async () => {
  const scene = new Scene();
  await scene.tick();
  scene.applyQueue.awaitedLoad = LOAD;
  await scene.tick(50);
  deepStrictEqual(await scene.tick(50), ["drop log"]);
});

Deno.test("LoadSwitch forgets the end index of a file that a switch has deleted", async () => {
  const scene = new Scene();
  scene.endIndex = 11;
  await scene.tick();
  scene.applyQueue.awaitedLoad = LOAD;
  await scene.tick();
  await scene.tick();
  // With the index still known, the file would be deleted without asking the leader.
  [scene.files.stagedNames, scene.endIndex, scene.applied.index] = [[NAME], 0, 11];
  deepStrictEqual(await scene.tick(), []);
});
