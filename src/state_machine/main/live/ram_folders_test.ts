/**
 * Tests the locking and cleanup of RAM folders. The failure that matters is removing the folder of
 * a running node; any other only wastes memory.
 */
import { deepStrictEqual, ok, strictEqual } from "node:assert/strict";
import { join } from "node:path";
import { DenoClock } from "../../../base/os/deno_clock.ts";
import { tryLockFolder } from "../../../base/os/files/deno_folder_lock.ts";
import { FakeClock } from "../../../base/os/testing/fake_clock.ts";
import { TemporaryFolder } from "../../../sqlite/testing/fixtures.ts";
import {
  lockRamFolder,
  ownerText,
  prepareRamFolder,
  ramFolder,
  sweepRamFolders,
} from "./ram_folders.ts";
import { writeLiveIdentity } from "../../shared/files/state_folders.ts";

const IDENTITY = { clusterId: new Uint8Array(16).fill(1), incarnation: new Uint8Array(16).fill(2) };

/** Data directories with a folder in memory each. */
class Place implements Disposable {
  readonly #folder = new TemporaryFolder();
  readonly ramDirectory = this.#folder.file("ram");
  readonly clock = new DenoClock();

  constructor() {
    Deno.mkdirSync(this.ramDirectory);
  }

  dataDirectory(name: string): string {
    return this.#folder.file(name);
  }

  /** Adds a data directory whose node was killed: its RAM folder is complete and unlocked. */
  async add(name: string): Promise<string> {
    const dataDirectory = this.dataDirectory(name);
    Deno.mkdirSync(join(dataDirectory, "state"), { recursive: true });
    const folder = ramFolder({ ramDirectory: this.ramDirectory, dataDirectory });
    const hold = await lockRamFolder(folder, this.clock);
    const owner = ownerText({ ...IDENTITY, dataDirectory });
    await prepareRamFolder(folder, owner);
    Deno.writeTextFileSync(join(folder, "ballast"), "x");
    writeLiveIdentity(folder, owner);
    hold?.release();
    return folder;
  }

  /** Like `add`, then deletes the data directory. */
  async addGone(name: string): Promise<string> {
    const folder = await this.add(name);
    Deno.removeSync(this.dataDirectory(name), { recursive: true });
    return folder;
  }

  async sweep(unused?: string): Promise<readonly string[]> {
    const { ramDirectory, clock } = this;
    return (await sweepRamFolders({ ramDirectory, clock, unused })).toSorted();
  }

  [Symbol.dispose](): void {
    this.#folder[Symbol.dispose]();
  }
}

/** Advances one second on each reading. */
class FastClock extends FakeClock {
  override monotonicMs(): number {
    this.advance(1_000);
    return super.monotonicMs();
  }
}

Deno.test("sweepRamFolders() removes only folders whose data directory is gone", async () => {
  using place = new Place();
  await place.add("kept");
  const gone = [await place.addGone("gone"), await place.addGone("line\nbreak")];
  const emptied = await place.add("emptied");
  Deno.removeSync(join(place.dataDirectory("emptied"), "state"), { recursive: true });
  const others = await place.addGone("others");
  Deno.chmodSync(others, 0o755);
  const copied = await place.addGone("copied");
  Deno.renameSync(copied, join(place.ramDirectory, "dust-0123456789abcdef"));
  const unsaid = await place.addGone("unsaid");
  Deno.removeSync(join(unsaid, "owner"));
  const linked = await place.addGone("linked");
  Deno.renameSync(linked, join(place.ramDirectory, "elsewhere"));
  Deno.symlinkSync(join(place.ramDirectory, "elsewhere"), linked);
  deepStrictEqual(await place.sweep(), [...gone, emptied].toSorted());
  deepStrictEqual(await place.sweep(), []);
  strictEqual([...Deno.readDirSync(place.ramDirectory)].length, 6);
});

Deno.test("sweepRamFolders() keeps a locked folder whose data directory was deleted", async () => {
  using place = new Place();
  const folder = await place.addGone("gone");
  const hold = await lockRamFolder(folder, place.clock);
  deepStrictEqual(await place.sweep(), []);
  hold?.release();
  deepStrictEqual(await place.sweep(), [folder]);
});

Deno.test("sweepRamFolders() removes the folder of a data directory that now uses disk mode", async () => {
  using place = new Place();
  const folder = await place.add("a");
  await place.add("b");
  deepStrictEqual(await place.sweep(place.dataDirectory("a")), [folder]);
});

Deno.test("sweepRamFolders() finishes an interrupted removal and starts none after its deadline", async () => {
  using place = new Place();
  const folder = await place.addGone("gone");
  Deno.removeSync(join(folder, "identity"));
  const { ramDirectory } = place;
  const clock = new FastClock();
  deepStrictEqual(await sweepRamFolders({ ramDirectory, clock, unused: undefined }), []);
  deepStrictEqual(await place.sweep(), [folder]);
});

Deno.test("prepareRamFolder() keeps the locked folder and records its owner", async () => {
  using place = new Place();
  const folder = await place.add("a");
  const { ino } = Deno.statSync(folder);
  await prepareRamFolder(folder, "owner\n");
  strictEqual(Deno.statSync(folder).ino, ino);
  deepStrictEqual([...Deno.readDirSync(folder)].map(({ name }) => name), ["owner"]);
});

Deno.test("lockRamFolder() waits while a folder is being removed, then recreates it", async () => {
  using place = new Place();
  const folder = await place.add("a");
  const removing = tryLockFolder(folder);
  ok(removing.kind === "held");
  const waiting = lockRamFolder(folder, place.clock);
  Deno.removeSync(folder, { recursive: true });
  removing.hold.release();
  const hold = await waiting;
  ok(hold !== undefined);
  strictEqual(tryLockFolder(folder).kind, "busy");
  hold.release();
  const { mode } = Deno.statSync(folder);
  strictEqual((mode ?? 0) & 0o777, 0o700);
});
