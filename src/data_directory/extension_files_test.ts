import { deepStrictEqual, match, rejects, strictEqual } from "node:assert/strict";
import { existsSync } from "node:fs";
import { zipSync } from "fflate";
import { createTarGzip } from "nanotar";
import { extensionNames } from "../command/extension_list.ts";
import { DenoFileSystem } from "../base/os/files/deno_file_system.ts";
import { findLibrary } from "../sqlite/loader.ts";
import { TemporaryFolder } from "../sqlite/testing/fixtures.ts";
import { removeOldExtensions } from "../state_machine/main/writes/extensions.ts";
import { compileExtension } from "../../tests/support/test_extension.ts";
import { installExtensions } from "./extension_files.ts";

const NO_EXTENSION = Uint8Array.from([0x7f, 0x45, 0x4c, 0x46, 0, 0]);

function install(folder: TemporaryFolder, ...paths: string[]): Promise<string> {
  const { library } = findLibrary();
  const fileSystem = new DenoFileSystem();
  return installExtensions(paths, { dataDirectory: folder.file("data"), fileSystem, library });
}

Deno.test("installExtensions() returns the same list for files, directories and archives", async () => {
  using folder = new TemporaryFolder();
  const path = compileExtension(folder.path, "!");
  const bytes = Deno.readFileSync(path);
  Deno.writeFileSync(
    folder.file("a.zip"),
    zipSync({ "x/shout.so": bytes, "README": new Uint8Array(9) }),
  );
  Deno.writeFileSync(
    folder.file("a.tar.gz"),
    await createTarGzip([{ name: "x/shout.so", data: bytes }]),
  );
  Deno.mkdirSync(folder.file("..2026"));
  Deno.symlinkSync("..2026", folder.file("..data"));
  const list = await install(folder, path);
  match(list, /^shout\.so [0-9a-f]{64}\n$/);
  for (const name of ["a.zip", "a.tar.gz", ""]) {
    strictEqual(await install(folder, folder.file(name)), list);
  }
  strictEqual(await install(folder, path, folder.file("a.zip")), list);
  deepStrictEqual(extensionNames(list), ["shout.so"]);
});

Deno.test("removeOldExtensions() keeps extensions that are listed or were recently configured", async () => {
  using folder = new TemporaryFolder();
  const [old, used, late] = [
    await install(folder, compileExtension(folder.path, "1")),
    await install(folder, compileExtension(folder.path, "2")),
    await install(folder, compileExtension(folder.path, "3")),
  ];
  const dataDirectory = folder.file("data");
  const folderOf = (list: string): string => `${dataDirectory}/extensions/${list.slice(9, -1)}`;
  const [nowMs, longAgo] = [Date.now(), new Date(Date.now() - 40 * 24 * 3_600_000)];
  for (const list of [old, used, late]) Deno.utimeSync(folderOf(list), longAgo, longAgo);
  // The extension is configured again.
  await install(folder, folder.file("shout.so"));
  removeOldExtensions(dataDirectory, { lists: [used, ""], nowMs });
  deepStrictEqual([old, used, late].map((list) => existsSync(folderOf(list))), [false, true, true]);
});

Deno.test("installExtensions() rejects invalid extensions with the reason", async () => {
  using folder = new TemporaryFolder();
  const file = (name: string, bytes: Uint8Array): string => {
    Deno.writeFileSync(folder.file(name), bytes);
    return folder.file(name);
  };
  const text = new TextEncoder().encode("no extension");
  const cases: [string, RegExp][] = [
    [folder.file("missing"), /Cannot use .*missing from -extensions-path: No such file/],
    [file("notes.txt", text), /notes\.txt .*no shared library found/],
    [file("a.zip", Uint8Array.from([0x50, 0x4b, 3, 4, 9])), /a\.zip from -extensions-path: /],
    [file("a.tgz", Uint8Array.from([0x1f, 0x8b, 3, 4, 9])), /a\.tgz from -extensions-path: /],
    [file("b c.so", NO_EXTENSION), /b c\.so .*letters, digits/],
    [file("b.so", NO_EXTENSION), /Cannot load the SQLite extension .*b\.so: /],
  ];
  for (const [path, message] of cases) {
    await rejects(install(folder, path), { exitStatus: 1, message });
  }
  const other = folder.file("other");
  Deno.mkdirSync(other);
  Deno.copyFileSync(compileExtension(folder.path, "!"), `${other}/shout.so`);
  compileExtension(folder.path, "?");
  const twins = install(folder, folder.file("shout.so"), other);
  await rejects(twins, { message: /shout\.so .*another extension has the same name/ });
});

Deno.test("installExtensions() accepts an empty directory only on a node without extensions", async () => {
  using folder = new TemporaryFolder();
  const mounted = folder.file("mounted");
  Deno.mkdirSync(mounted);
  strictEqual(await install(folder, mounted), "");
  compileExtension(mounted, "!");
  deepStrictEqual(extensionNames(await install(folder, mounted)), ["shout.so"]);
  Deno.removeSync(mounted, { recursive: true });
  Deno.mkdirSync(mounted);
  await rejects(install(folder, mounted), {
    exitStatus: 1,
    message: /mounted .*is empty, but this node has had extensions/,
  });
});
