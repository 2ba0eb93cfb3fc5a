import { deepStrictEqual, fail, match, strictEqual } from "node:assert/strict";
import { OperatingError } from "../../base/errors/errors.ts";
import { type LogIndex, logIndex } from "../../base/names/ids.ts";
import { FakeClock } from "../../base/os/testing/fake_clock.ts";
import { ForeignKeyActivation, RETRY_MS } from "./foreign_key_activation.ts";

/** A node whose log ended at index 5 when it started. */
class Scene {
  readonly clock = new FakeClock();
  readonly written: string[] = [];
  readonly warnings: string[] = [];
  isLeader = false;
  appliedIndex = logIndex(1);
  foreignKeys = false;
  isDiskFull = false;
  readonly activation = new ForeignKeyActivation({
    status: this,
    writes: this,
    log: { lastIndex: 5 },
    stateMachine: { stats: () => Promise.resolve({ foreignKeys: this.foreignKeys }) },
    logger: { warn: (text) => void this.warnings.push(text) },
    onFatal: (error) => fail(String(error)),
  });

  write(payload: Uint8Array): Promise<{ results: string; raftIndex: LogIndex }> {
    if (this.isDiskFull) return Promise.reject(new OperatingError("disk_full", "the disk is full"));
    this.written.push(new TextDecoder().decode(payload));
    return Promise.resolve({ results: "[{}]", raftIndex: this.appliedIndex });
  }

  async apply(index: number, { foreignKeys }: { readonly foreignKeys: boolean }): Promise<void> {
    this.appliedIndex = logIndex(index);
    this.foreignKeys = foreignKeys;
    await this.tick(0);
  }

  async tick(elapsedMs: number): Promise<void> {
    this.clock.advance(elapsedMs);
    this.activation.onTick(this.clock.monotonicMs());
    await new Promise((resolve) => setTimeout(resolve, 0));
  }

  setRole({ isLeader }: { readonly isLeader: boolean }): void {
    this.isLeader = isLeader;
    this.activation.onRoleChanged();
  }
}

Deno.test("ForeignKeyActivation writes synchronously on becoming the leader, and only once", async () => {
  const scene = new Scene();
  // An outdated snapshot does not count as having seen the setting on.
  await scene.apply(2, { foreignKeys: true });
  await scene.apply(5, { foreignKeys: false });
  deepStrictEqual(scene.written, []);
  scene.setRole({ isLeader: true });
  match(scene.written.join(), /PRAGMA foreign_keys=ON/);
  await scene.tick(0);
  scene.setRole({ isLeader: false });
  scene.setRole({ isLeader: true });
  await scene.tick(RETRY_MS);
  strictEqual(scene.written.length, 1);
});

Deno.test("ForeignKeyActivation does nothing after it has seen the setting on", async () => {
  const scene = new Scene();
  await scene.apply(5, { foreignKeys: true });
  await scene.apply(6, { foreignKeys: false });
  scene.setRole({ isLeader: true });
  await scene.tick(RETRY_MS);
  deepStrictEqual([scene.written, scene.warnings], [[], []]);
});

Deno.test("ForeignKeyActivation reports a rejected write, and repeats it after a pause", async () => {
  const scene = new Scene();
  scene.isDiskFull = true;
  scene.setRole({ isLeader: true });
  await scene.tick(0);
  match(scene.warnings.join(), /Cannot turn foreign keys on/);
  scene.isDiskFull = false;
  await scene.tick(RETRY_MS - 1);
  strictEqual(scene.written.length, 0);
  await scene.tick(1);
  strictEqual(scene.written.length, 1);
});
