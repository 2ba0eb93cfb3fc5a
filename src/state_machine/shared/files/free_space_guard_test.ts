import { deepStrictEqual, ok, strictEqual, throws } from "node:assert/strict";
import { freeBytesOf } from "../../../base/os/files/deno_disk_space.ts";
import { TemporaryFolder } from "../../../sqlite/testing/fixtures.ts";
import { BALLAST_BYTES, FREE_BYTES_MIN } from "../limits.ts";
import { FreeSpaceGuard, ramStateBytesMax } from "./free_space_guard.ts";

/** A guard on a directory whose free space the test controls. */
class Kept implements Disposable {
  readonly #folder = new TemporaryFolder();
  readonly #isRam: boolean;
  guard: FreeSpaceGuard;
  free = FREE_BYTES_MIN + BALLAST_BYTES;
  total = 100 * FREE_BYTES_MIN;
  wal = 0;
  state = 0;
  stateMax = Infinity;
  nowMs = 0;

  constructor(options: { readonly isRam: boolean }) {
    this.#isRam = options.isRam;
    this.guard = this.#start();
  }

  /** Simulates a restart. */
  restart(): void {
    this.guard = this.#start();
  }

  #start(): FreeSpaceGuard {
    return new FreeSpaceGuard({
      directory: this.#folder.path,
      isRam: this.#isRam,
      nowMs: () => this.nowMs,
      walBytes: () => this.wal,
      stateBytes: () => this.state,
      stateBytesMax: this.stateMax,
      space: () => ({ freeBytes: this.free, totalBytes: this.total }),
    });
  }

  /** Unsynced data may be lost in a power cut. */
  cutBallast(): void {
    Deno.truncateSync(`${this.#folder.path}/ballast`);
  }

  removeBallast(): void {
    Deno.removeSync(`${this.#folder.path}/ballast`);
  }

  /** Whether there is enough space, bypassing the cached result. */
  look(): boolean {
    this.nowMs += 1000;
    return this.guard.hasFreeSpace();
  }

  get files(): (readonly [string, number])[] {
    return [...Deno.readDirSync(this.#folder.path)].map(({ name }) => [
      name,
      Deno.statSync(`${this.#folder.path}/${name}`).size,
    ]);
  }

  [Symbol.dispose](): void {
    this.#folder[Symbol.dispose]();
  }
}

Deno.test("FreeSpaceGuard rejects writes below its threshold and accepts them again above it", () => {
  using kept = new Kept({ isRam: false });
  kept.free = 100 * FREE_BYTES_MIN;
  ok(kept.look());
  kept.free = FREE_BYTES_MIN - 1;
  ok(kept.guard.hasFreeSpace(), "it does not look at each call");
  ok(!kept.look());
  kept.free = FREE_BYTES_MIN;
  ok(kept.guard.hasFreeSpace(), "it does when room is scarce");
  kept.free = FREE_BYTES_MIN - 1;
  ok(!kept.guard.hasFreeSpace());
  kept.free = FREE_BYTES_MIN;
  ok(kept.look());
});

Deno.test("FreeSpaceGuard reserves a share of a small file system instead of the fixed amount", () => {
  using kept = new Kept({ isRam: false });
  kept.total = 8 * 1024 * 1024;
  kept.free = 1024 * 1024;
  ok(kept.look());
  kept.free -= 1;
  ok(!kept.look());
});

Deno.test("FreeSpaceGuard checks on every call when writes could use up the space between two checks", () => {
  using kept = new Kept({ isRam: false });
  kept.total = 32 * 1024 * 1024;
  kept.free = 31 * 1024 * 1024;
  ok(kept.look());
  kept.free = 1024 * 1024;
  ok(!kept.guard.hasFreeSpace());
});

Deno.test("FreeSpaceGuard reserves disk space for a checkpoint", () => {
  using kept = new Kept({ isRam: false });
  kept.free = 2 * FREE_BYTES_MIN;
  kept.wal = FREE_BYTES_MIN;
  ok(kept.look());
  kept.wal += 1;
  ok(!kept.look());
});

Deno.test("FreeSpaceGuard rejects writes before the database uses memory that the process needs, however large tmpfs is", () => {
  using kept = new Kept({ isRam: true });
  kept.free = 100 * FREE_BYTES_MIN;
  kept.stateMax = 10 * FREE_BYTES_MIN;
  kept.restart();
  kept.state = 9 * FREE_BYTES_MIN;
  ok(kept.look());
  kept.state += 1;
  ok(!kept.look());
  kept.state -= 1;
  ok(kept.look(), "rows were deleted, and VACUUM ran");
});

Deno.test("FreeSpaceGuard keeps a ballast file in memory, deletes it once, and recreates it (A3)", () => {
  using kept = new Kept({ isRam: true });
  kept.look();
  deepStrictEqual(kept.files, [["ballast", BALLAST_BYTES]]);
  kept.free = 0;
  kept.guard.releaseBallast();
  kept.guard.releaseBallast();
  deepStrictEqual(kept.files, []);
  ok(!kept.look());
  kept.free = FREE_BYTES_MIN;
  ok(kept.look());
  deepStrictEqual(kept.files, [], "not at the price of the room that writes need");
  kept.free += BALLAST_BYTES;
  kept.look();
  strictEqual(kept.files.length, 1);
});

Deno.test("FreeSpaceGuard keeps a ballast file on disk too, since a checkpoint needs space to shrink the WAL", () => {
  using kept = new Kept({ isRam: false });
  kept.look();
  deepStrictEqual(kept.files, [["ballast", BALLAST_BYTES]]);
  kept.guard.releaseBallast();
  deepStrictEqual(kept.files, []);
});

Deno.test("FreeSpaceGuard deletes the ballast file of an earlier process when there is no space for a new one", () => {
  using kept = new Kept({ isRam: true });
  kept.look();
  kept.free = 0;
  kept.restart();
  kept.look();
  strictEqual(kept.files.length, 1);
  kept.guard.releaseBallast();
  deepStrictEqual(kept.files, []);
});

Deno.test("FreeSpaceGuard continues after an operator has removed the ballast file from a full disk", () => {
  using kept = new Kept({ isRam: false });
  kept.look();
  kept.removeBallast();
  kept.guard.releaseBallast();
  kept.look();
  deepStrictEqual(kept.files, [["ballast", BALLAST_BYTES]]);
});

Deno.test("FreeSpaceGuard recreates a ballast file that a power cut has left empty", () => {
  using kept = new Kept({ isRam: false });
  kept.look();
  kept.cutBallast();
  kept.restart();
  kept.look();
  deepStrictEqual(kept.files, [["ballast", BALLAST_BYTES]]);
});

Deno.test("freeBytesOf() returns the free space of a directory's file system", () => {
  ok(freeBytesOf("/") > 0);
});

Deno.test("FreeSpaceGuard reports a removed directory, and that an in-memory database will be rebuilt", () => {
  const directory = Deno.makeTempDirSync();
  const state = { stateBytes: () => 0, stateBytesMax: Infinity };
  const options = { directory, nowMs: () => 0, walBytes: () => 0, ...state };
  const inMemory = new FreeSpaceGuard({ ...options, isRam: true });
  const onDisk = new FreeSpaceGuard({ ...options, isRam: false });
  Deno.removeSync(directory);
  throws(() => inMemory.hasFreeSpace(), {
    exitStatus: 74,
    message: /was removed.*RemoveIPC.*rebuild it$/,
  });
  throws(() => onDisk.hasFreeSpace(), {
    exitStatus: 74,
    message: `Database directory ${directory} was removed`,
  });
});

Deno.test("ramStateBytesMax() leaves memory for the process and a write, even on a small machine", () => {
  const mib = 1024 * 1024;
  const most = [256, 512, 1024, 8192].map((size) => ramStateBytesMax(size * mib) / mib);
  deepStrictEqual(most, [64, 128, 640, 6144]);
});
