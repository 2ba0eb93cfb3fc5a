import { deepStrictEqual, ok, strictEqual, throws } from "node:assert/strict";
import { freeBytesOf } from "../../os/files/deno_disk_space.ts";
import { TemporaryFolder } from "../../sqlite/testing/fixtures.ts";
import { BALLAST_BYTES, FREE_BYTES_MIN } from "../limits.ts";
import { ramStateBytesMax, RoomKeeper } from "./free_space_guard.ts";

/** A keeper on a folder whose free bytes are what the test says. */
class Kept implements Disposable {
  readonly #folder = new TemporaryFolder();
  readonly #isRam: boolean;
  keeper: RoomKeeper;
  free = FREE_BYTES_MIN + BALLAST_BYTES;
  total = 100 * FREE_BYTES_MIN;
  wal = 0;
  state = 0;
  stateMax = Infinity;
  nowMs = 0;

  constructor(options: { readonly isRam: boolean }) {
    this.#isRam = options.isRam;
    this.keeper = this.#start();
  }

  /** Goes on as the next process does. */
  restart(): void {
    this.keeper = this.#start();
  }

  #start(): RoomKeeper {
    return new RoomKeeper({
      directory: this.#folder.path,
      isRam: this.#isRam,
      nowMs: () => this.nowMs,
      walBytes: () => this.wal,
      stateBytes: () => this.state,
      stateBytesMax: this.stateMax,
      space: () => ({ freeBytes: this.free, totalBytes: this.total }),
    });
  }

  /** What was never synced may be gone after a power cut. */
  cutBallast(): void {
    Deno.truncateSync(`${this.#folder.path}/ballast`);
  }

  removeBallast(): void {
    Deno.removeSync(`${this.#folder.path}/ballast`);
  }

  /** Whether there is room, looked at afresh. */
  look(): boolean {
    this.nowMs += 1000;
    return this.keeper.hasRoom();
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

Deno.test("RoomKeeper refuses writes below its limit and accepts them above, without being asked", () => {
  using kept = new Kept({ isRam: false });
  kept.free = 100 * FREE_BYTES_MIN;
  ok(kept.look());
  kept.free = FREE_BYTES_MIN - 1;
  ok(kept.keeper.hasRoom(), "it does not look at each call");
  ok(!kept.look());
  kept.free = FREE_BYTES_MIN;
  ok(kept.keeper.hasRoom(), "it does when room is scarce");
  kept.free = FREE_BYTES_MIN - 1;
  ok(!kept.keeper.hasRoom());
  kept.free = FREE_BYTES_MIN;
  ok(kept.look());
});

Deno.test("RoomKeeper leaves a share of a small file system, not all that a large one leaves", () => {
  using kept = new Kept({ isRam: false });
  kept.total = 8 * 1024 * 1024;
  kept.free = 1024 * 1024;
  ok(kept.look());
  kept.free -= 1;
  ok(!kept.look());
});

Deno.test("RoomKeeper looks at each call where writes can use up the room between two looks", () => {
  using kept = new Kept({ isRam: false });
  kept.total = 32 * 1024 * 1024;
  kept.free = 31 * 1024 * 1024;
  ok(kept.look());
  kept.free = 1024 * 1024;
  ok(!kept.keeper.hasRoom());
});

Deno.test("RoomKeeper leaves a checkpoint its room on a disk", () => {
  using kept = new Kept({ isRam: false });
  kept.free = 2 * FREE_BYTES_MIN;
  kept.wal = FREE_BYTES_MIN;
  ok(kept.look());
  kept.wal += 1;
  ok(!kept.look());
});

Deno.test("RoomKeeper refuses writes before the database takes the memory that the process needs, however large tmpfs is", () => {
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

Deno.test("RoomKeeper keeps a ballast in memory, gives it up once, and takes it up again (A3)", () => {
  using kept = new Kept({ isRam: true });
  kept.look();
  deepStrictEqual(kept.files, [["ballast", BALLAST_BYTES]]);
  kept.free = 0;
  kept.keeper.giveUpBallast();
  kept.keeper.giveUpBallast();
  deepStrictEqual(kept.files, []);
  ok(!kept.look());
  kept.free = FREE_BYTES_MIN;
  ok(kept.look());
  deepStrictEqual(kept.files, [], "not at the price of the room that writes need");
  kept.free += BALLAST_BYTES;
  kept.look();
  strictEqual(kept.files.length, 1);
});

Deno.test("RoomKeeper keeps a ballast on a disk, too: without room no checkpoint ends, and the -wal stays as large", () => {
  using kept = new Kept({ isRam: false });
  kept.look();
  deepStrictEqual(kept.files, [["ballast", BALLAST_BYTES]]);
  kept.keeper.giveUpBallast();
  deepStrictEqual(kept.files, []);
});

Deno.test("RoomKeeper gives up the ballast that an earlier process has left, where there is no room for another", () => {
  using kept = new Kept({ isRam: true });
  kept.look();
  kept.free = 0;
  kept.restart();
  kept.look();
  strictEqual(kept.files.length, 1);
  kept.keeper.giveUpBallast();
  deepStrictEqual(kept.files, []);
});

Deno.test("RoomKeeper goes on though an operator has removed the ballast from a full disk", () => {
  using kept = new Kept({ isRam: false });
  kept.look();
  kept.removeBallast();
  kept.keeper.giveUpBallast();
  kept.look();
  deepStrictEqual(kept.files, [["ballast", BALLAST_BYTES]]);
});

Deno.test("RoomKeeper takes up anew a ballast that a power cut has left empty", () => {
  using kept = new Kept({ isRam: false });
  kept.look();
  kept.cutBallast();
  kept.restart();
  kept.look();
  deepStrictEqual(kept.files, [["ballast", BALLAST_BYTES]]);
});

Deno.test("freeBytesOf() says what the file system of a folder has left", () => {
  ok(freeBytesOf("/") > 0);
});

Deno.test("RoomKeeper says that its folder was removed, and that memory is built anew", () => {
  const directory = Deno.makeTempDirSync();
  const state = { stateBytes: () => 0, stateBytesMax: Infinity };
  const options = { directory, nowMs: () => 0, walBytes: () => 0, ...state };
  const inMemory = new RoomKeeper({ ...options, isRam: true });
  const onDisk = new RoomKeeper({ ...options, isRam: false });
  Deno.removeSync(directory);
  throws(() => inMemory.hasRoom(), { exitStatus: 74, message: /has removed .*RemoveIPC.*anew$/ });
  throws(() => onDisk.hasRoom(), {
    exitStatus: 74,
    message: `Cannot go on: somebody has removed ${directory}`,
  });
});

Deno.test("ramStateBytesMax() leaves room for the process and a write, also where memory is small", () => {
  const mib = 1024 * 1024;
  const most = [256, 512, 1024, 8192].map((size) => ramStateBytesMax(size * mib) / mib);
  deepStrictEqual(most, [64, 128, 640, 6144]);
});
