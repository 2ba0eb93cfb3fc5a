/**
 * Other builds of Dust for upgrade tests: a release from the Git history, or a copy of this source
 * with changes.
 */
import { ok, strictEqual } from "node:assert/strict";
import { cpSync, existsSync } from "node:fs";
import { Buffer } from "node:buffer";
import { fileURLToPath } from "node:url";
import { declaredBuildId, libraryFileName } from "../../src/sqlite/build/pinned_build.ts";
import { TemporaryFolder } from "../../src/sqlite/testing/fixtures.ts";

const PROJECT = fileURLToPath(new URL("../..", import.meta.url));

/** The only release from which a cluster can be upgraded node by node. */
export const LAST_RELEASE = { commit: "c351110b", version: "0.8.0", level: 8 };

const LIBRARY = [`lib/${libraryFileName()}`, "lib/libsqlite3.json"];

/** A build. Disposing of it removes a copy, and keeps a release. */
export class OtherBuild implements Disposable {
  readonly #path: string;
  readonly #copy: TemporaryFolder | undefined;

  constructor(path: string, copy?: TemporaryFolder) {
    this.#path = path;
    this.#copy = copy;
  }

  /** Its main.ts. */
  get program(): string {
    return `${this.#path}/main.ts`;
  }

  /**
   * Unpacks a release once, into .cache/releases/. Deno then also transpiles it only once. A
   * benchmark needs `isOptimized`, which applies to SQLite.
   */
  static async ofRelease(
    commit: string,
    { isOptimized } = { isOptimized: false },
  ): Promise<OtherBuild> {
    const folder = `${PROJECT}.cache/releases/${commit}${isOptimized ? "-optimized" : ""}`;
    Deno.mkdirSync(folder, { recursive: true });
    // Test files that run in parallel can need the same release.
    using lock = await Deno.open(`${folder}.lock`, { create: true, write: true });
    const isExclusive = true;
    await lock.lock(isExclusive);
    if (!existsSync(`${folder}/lib/libsqlite3.json`)) {
      await unpackRelease(commit, { cwd: folder, isOptimized });
    }
    return new OtherBuild(folder);
  }

  /** Copies this source and its SQLite. */
  static copy(): OtherBuild {
    const copy = new TemporaryFolder();
    for (const name of ["deno.json", "deno.lock", "main.ts", "proto", "src", ...LIBRARY]) {
      cpSync(PROJECT + name, copy.file(name), { recursive: true });
    }
    return new OtherBuild(copy.path, copy);
  }

  /** Replaces the first occurrence of a text in one of its files. */
  edit(path: string, from: string, to: string): this {
    ok(this.#copy !== undefined, "Cannot edit a release: other tests use it too");
    const file = this.#copy.file(path);
    const bytes = Buffer.from(Deno.readFileSync(file));
    const at = bytes.indexOf(from);
    ok(at >= 0, `${path} lacks ${from}`);
    const rest = bytes.subarray(at + Buffer.byteLength(from));
    Deno.writeFileSync(file, Buffer.concat([bytes.subarray(0, at), Buffer.from(to), rest]));
    return this;
  }

  /**
   * Gives its SQLite another id, which is all that a patch of comments changes in the library. That
   * needs no compiler.
   */
  withSqliteId(id: string, { isSuccessor }: { readonly isSuccessor: boolean }): this {
    const own = declaredBuildId();
    strictEqual(id.length, own.length);
    this.edit(`lib/${libraryFileName()}`, own, id).edit("lib/libsqlite3.json", own, id);
    this.edit("src/sqlite/build/pinned_build.ts", `id: "${own}"`, `id: "${id}"`);
    const list = "PREDECESSORS: readonly string[] = [";
    const declared = isSuccessor ? `${list}"${own}",` : `${list}];\nconst _ = [`;
    return this.edit("src/sqlite/build/lineage.ts", list, declared);
  }

  [Symbol.dispose](): void {
    this.#copy?.[Symbol.dispose]();
  }
}

async function unpackRelease(
  commit: string,
  { cwd, isOptimized }: { readonly cwd: string; readonly isOptimized: boolean },
): Promise<void> {
  strictEqual(git("archive", "-o", `${cwd}/release.tar`, commit)?.code, 0);
  const unpack = ["xf", "release.tar", "--exclude=tests", "--exclude=*_test.ts"];
  strictEqual(new Deno.Command("tar", { args: unpack, cwd }).outputSync().code, 0);
  const hasSameSqlite = git("grep", "-q", `id: "${declaredBuildId()}"`, commit, "--", "src/sqlite");
  if (hasSameSqlite?.success === true) {
    for (const name of LIBRARY) cpSync(PROJECT + name, `${cwd}/${name}`, { recursive: true });
    return;
  }
  // Without optimization SQLite compiles in seconds instead of a minute, and computes the same.
  const compiler = `#!/bin/sh\nexec ${Deno.env.get("CC") || "cc"} "$@" -O0\n`;
  Deno.writeTextFileSync(`${cwd}/cc`, compiler, { mode: 0o755 });
  const args = ["run", "-A", "--no-prompt", "--quiet", "scripts/sqlite.ts"];
  const options = { args, cwd, env: isOptimized ? {} : { CC: `${cwd}/cc` } };
  const { success, stderr } = await new Deno.Command(Deno.execPath(), options).output();
  ok(success, new TextDecoder().decode(stderr));
}

/** Whether Git is installed and its history has this commit. */
export function hasCommit(commit: string): boolean {
  return git("cat-file", "-e", `${commit}^{commit}`)?.success === true;
}

function git(...args: string[]): Deno.CommandOutput | undefined {
  try {
    return new Deno.Command("git", { args, cwd: PROJECT }).outputSync();
  } catch (error) {
    if (error instanceof Deno.errors.NotFound) return undefined;
    throw error;
  }
}
