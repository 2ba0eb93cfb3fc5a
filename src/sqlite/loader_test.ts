import {
  deepStrictEqual,
  match,
  notStrictEqual,
  ok,
  strictEqual,
  throws,
} from "node:assert/strict";
import { FatalError } from "../base/errors/errors.ts";
import { Library } from "./library.ts";
import { openLibrary } from "./library_location.ts";
import { findLibrary, unpackLibrary } from "./loader.ts";
import { declaredBuildId } from "./build/pinned_build.ts";
import { TemporaryFolder, testLibrary, testLibraryLocation } from "./testing/fixtures.ts";

Deno.test("findLibrary() resolves an explicit path and tries no other", () => {
  using folder = new TemporaryFolder();
  const link = folder.file("link.so");
  Deno.symlinkSync(testLibrary().path, link);
  const { location } = findLibrary({ path: link });
  deepStrictEqual(location, {
    path: testLibrary().path,
    origin: "given",
    vfsAddress: testLibrary().vfsAddress,
    pinnedBuildId: declaredBuildId(),
  });
  throws(
    () => findLibrary({ path: folder.file("missing.so") }),
    new FatalError(2, `Cannot open ${folder.file("missing.so")} as libsqlite3: no such file`),
  );
});

Deno.test("findLibrary() rejects a file that is not libsqlite3, with a one-line error", () => {
  using folder = new TemporaryFolder();
  Deno.writeTextFileSync(folder.file("text.so"), "no library");
  throws(() => findLibrary({ path: folder.file("text.so") }), (error: FatalError) => {
    match(error.message, /^Cannot open .*text\.so as libsqlite3 3\.37 or later: [^\n]*$/);
    return error.exitStatus === 1;
  });
});

Deno.test("openLibrary() opens the same copy by its path, and refuses another one (Q10)", () => {
  const location = testLibraryLocation();
  strictEqual(openLibrary(location).vfsAddress, testLibrary().vfsAddress);
  using folder = new TemporaryFolder();
  const copy = folder.file("copy.so");
  Deno.copyFileSync(location.path, copy);
  throws(() => openLibrary({ ...location, path: copy }), /second copy/);
});

Deno.test("A build with another patch is not the pinned one (Q16)", () => {
  // A copy with a different build id stands in for such a build.
  using folder = new TemporaryFolder();
  const bytes = Deno.readFileSync(testLibrary().path);
  const buildId = testLibrary().buildId;
  if (buildId === undefined) return;
  const at = new TextDecoder("latin1").decode(bytes).indexOf(buildId);
  ok(at > 0);
  bytes.set(new TextEncoder().encode("0123456789abcdef"), at);
  Deno.writeFileSync(folder.file("other.so"), bytes);
  ok(!Library.open(folder.file("other.so")).isPinned);
});

Deno.test("unpackLibrary() writes once, repairs a modified file, and avoids a directory that is not private", () => {
  using folder = new TemporaryFolder();
  const bytes = new TextEncoder().encode("library");
  const path = unpackLibrary(bytes, folder.path);
  const { mtime, ino } = Deno.statSync(path);
  strictEqual(unpackLibrary(bytes, folder.path), path);
  deepStrictEqual([Deno.statSync(path).mtime, Deno.statSync(path).ino], [mtime, ino]);
  notStrictEqual(unpackLibrary(new TextEncoder().encode("newer"), folder.path), path);

  Deno.writeTextFileSync(path, "tampered");
  strictEqual(unpackLibrary(bytes, folder.path), path);
  deepStrictEqual(Deno.readFileSync(path), bytes);

  const own = path.slice(0, path.lastIndexOf("/"));
  Deno.chmodSync(own, 0o777);
  const elsewhere = unpackLibrary(bytes, folder.path);
  ok(!elsewhere.startsWith(`${own}/`));
  deepStrictEqual(Deno.readFileSync(elsewhere), bytes);
});
