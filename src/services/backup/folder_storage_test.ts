/**
 * Tests backups in a directory: the previous backup stays until the next one is complete.
 */
import { deepStrictEqual, rejects, strictEqual } from "node:assert/strict";
import { DenoMount } from "../../base/os/files/deno_mount.ts";
import { FolderStorage } from "./folder_storage.ts";
import { NotFoundError } from "./storage.ts";

const NODE = { nodeId: "a:1", assertFreeSpace: () => undefined };
const SIGNAL = new AbortController().signal;

function pieces(...texts: readonly string[]): ReadableStream<Uint8Array> {
  return ReadableStream.from(texts.map((text) => new TextEncoder().encode(text)));
}

Deno.test("FolderStorage.save() creates the folder, and replaces a backup only with a complete one", async () => {
  using fileSystem = new DenoMount();
  const parent = await Deno.makeTempDir();
  try {
    const folder = `${parent}/new/folder`;
    const settings = { type: "file", folder, name: "db" } as const;
    const storage = new FolderStorage(settings, { ...NODE, fileSystem });
    const options = { name: "db", signal: SIGNAL };
    await rejects(storage.read(options), /no such file$/);
    deepStrictEqual(await storage.list(), []);
    strictEqual(await storage.save(pieces("first", " one"), options), 9);
    strictEqual(await new Response(await storage.read(options)).text(), "first one");
    const broken = ReadableStream.from((function* (): Generator<Uint8Array> {
      yield new Uint8Array(3);
      throw new Error("broke off");
    })());
    await rejects(storage.save(broken, options), /broke off/);
    await rejects(storage.save(pieces("other"), { ...options, ifAbsent: true }), /db exists/);
    strictEqual(await Deno.readTextFile(`${folder}/db`), "first one");
    const assertFreeSpace = (sizeBytes: number): void => {
      if (sizeBytes === 4) throw new Error("no room");
    };
    const narrow = new FolderStorage(settings, { ...NODE, fileSystem, assertFreeSpace });
    await rejects(narrow.save(pieces("some", "more"), options), /no room/);
    deepStrictEqual([...Deno.readDirSync(folder)].map(({ name }) => name), ["db"]);
    // A leftover from a crash.
    await Deno.writeTextFile(`${folder}/db.a%3A1.unfinished`, "a longer half of something");
    // The previous leader is still writing its backup.
    await Deno.writeTextFile(`${folder}/db.b.unfinished`, "half");
    strictEqual(await storage.save(pieces("2"), { name: "2026_db", signal: SIGNAL }), 1);
    const files = [...Deno.readDirSync(folder)].map(({ name }) => name).sort();
    deepStrictEqual(files, ["2026_db", "db", "db.b.unfinished"]);
    strictEqual(await Deno.readTextFile(`${folder}/2026_db`), "2");
    await storage.remove({ name: "2026_db" });
    await storage.remove({ name: "2026_db" });
    deepStrictEqual(await storage.list(), ["db", "db.b.unfinished"]);
  } finally {
    await Deno.remove(parent, { recursive: true });
  }
});

Deno.test("FolderStorage.save() cancels the content stream if it cannot write", async () => {
  using fileSystem = new DenoMount();
  const file = await Deno.makeTempFile();
  try {
    const settings = { type: "file", folder: `${file}/folder`, name: "db" } as const;
    const storage = new FolderStorage(settings, { ...NODE, fileSystem });
    const { promise: canceled, resolve } = Promise.withResolvers<void>();
    const content = new ReadableStream<Uint8Array>({ cancel: () => resolve() });
    await rejects(storage.save(content, { name: "db", signal: SIGNAL }));
    await canceled;
  } finally {
    await Deno.remove(file);
  }
});

Deno.test("FolderStorage.save() keeps apart the content of saves that overlap", async () => {
  using fileSystem = new DenoMount();
  const folder = await Deno.makeTempDir();
  try {
    const settings = { type: "file", folder, name: "db" } as const;
    const storage = new FolderStorage(settings, { ...NODE, fileSystem });
    const names = ["a", "b", "c"];
    await Promise.all(
      names.map((name) => storage.save(pieces(name, name), { name, signal: SIGNAL })),
    );
    deepStrictEqual((await storage.list()).toSorted(), names);
    for (const name of names) {
      strictEqual(await Deno.readTextFile(`${folder}/${name}`), name + name);
    }
  } finally {
    await Deno.remove(folder, { recursive: true });
  }
});

Deno.test("FolderStorage.read() reports a file that is deleted just before it is opened as missing", async () => {
  using fileSystem = new DenoMount();
  const folder = await Deno.makeTempDir();
  try {
    const storage = new FolderStorage(
      { type: "file", folder, name: "db" },
      { ...NODE, fileSystem },
    );
    const options = { name: "db", signal: SIGNAL };
    await storage.save(pieces("first"), options);
    const content = await storage.read(options);
    Deno.removeSync(`${folder}/db`);
    await rejects(new Response(content).text(), NotFoundError);
  } finally {
    await Deno.remove(folder, { recursive: true });
  }
});
