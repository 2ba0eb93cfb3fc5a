import { deepStrictEqual, rejects, strictEqual } from "node:assert/strict";
import { TemporaryFolder } from "../../sqlite/testing/fixtures.ts";
import { saveFile } from "./saved_file.ts";

/** A stream that yields `text` and then fails, like a dropped connection. */
function failingStream(text: string): ReadableStream<Uint8Array> {
  let isBegun = false;
  return new ReadableStream({
    pull(controller): void {
      if (isBegun) controller.error(new Error("connection lost"));
      else controller.enqueue(new TextEncoder().encode(text));
      isBegun = true;
    },
  });
}

Deno.test("saveFile() keeps the existing file until the new one is complete", async () => {
  using folder = new TemporaryFolder();
  const path = folder.file("backup");
  await rejects(saveFile(path, failingStream("one")), /connection lost/);
  deepStrictEqual([...Deno.readDirSync(folder.file("."))], []);
  await saveFile(path, new Blob(["yesterday"]).stream());
  Deno.chmodSync(path, 0o600);
  Deno.symlinkSync(path, folder.file("latest"));
  await rejects(saveFile(folder.file("latest"), failingStream("today")), /connection lost/);
  strictEqual(Deno.readTextFileSync(path), "yesterday");
  await saveFile(folder.file("latest"), new Blob(["today"]).stream());
  strictEqual(Deno.readTextFileSync(path), "today");
  strictEqual((Deno.statSync(path).mode ?? 0) & 0o777, 0o600);
  strictEqual([...Deno.readDirSync(folder.file("."))].length, 2);
  await saveFile("/dev/null", new Blob(["gone"]).stream());
});

Deno.test("saveFile() applies the existing file's permissions during the download", async () => {
  using folder = new TemporaryFolder();
  const path = folder.file("backup");
  await Deno.writeTextFile(path, "yesterday", { mode: 0o600 });
  const modes: number[] = [];
  const content = new ReadableStream<Uint8Array>(
    {
      pull(controller): void {
        const files = [...Deno.readDirSync(folder.path)];
        modes.push(...files.map(({ name }) => Deno.statSync(folder.file(name)).mode ?? 0));
        controller.close();
      },
    },
    { highWaterMark: 0 },
  );
  await saveFile(path, content);
  deepStrictEqual(modes.map((mode) => mode & 0o777), [0o600, 0o600]);
});

Deno.test("saveFile() hides a file from other users, and keeps a mode that names a group", async () => {
  using folder = new TemporaryFolder();
  const path = folder.file("backup");
  for (const [before, after] of [[undefined, 0o600], [0o644, 0o600], [0o640, 0o640]]) {
    if (before !== undefined) Deno.chmodSync(path, before);
    await saveFile(path, new Blob(["rows"]).stream());
    strictEqual((Deno.statSync(path).mode ?? 0) & 0o777, after);
  }
});

Deno.test("saveFile() syncs the directory after the rename", async () => {
  using folder = new TemporaryFolder();
  const path = folder.file("backup");
  const synced: string[] = [];
  await saveFile(path, new Blob(["today"]).stream(), {
    fileSystem: {
      syncDirectory: (directory) => {
        synced.push(`${directory}: ${Deno.readTextFileSync(path)}`);
        return Promise.resolve();
      },
    },
  });
  deepStrictEqual(synced, [`${folder.path}: today`]);
});

Deno.test("saveFile() keeps overlapping downloads apart", async () => {
  using folder = new TemporaryFolder();
  const path = folder.file("backup");
  async function* slow(): AsyncGenerator<Uint8Array> {
    yield new TextEncoder().encode("first ");
    await saveFile(path, new Blob(["second download"]).stream());
    strictEqual(Deno.readTextFileSync(path), "second download");
    yield new TextEncoder().encode("download");
  }
  await saveFile(path, slow());
  strictEqual(Deno.readTextFileSync(path), "first download");
});
