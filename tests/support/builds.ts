/**
 * Other builds of Dust for upgrade tests, each in a temporary folder: a release from the Git history,
 * or a copy of this source with changes.
 */
import { ok, strictEqual } from "node:assert/strict";
import { cpSync, existsSync } from "node:fs";
import { Buffer } from "node:buffer";
import { fileURLToPath } from "node:url";
import { declaredBuildId, libraryFileName } from "../../src/sqlite/build/pinned_build.ts";
import { TemporaryFolder } from "../../src/sqlite/testing/fixtures.ts";

const PROJECT = fileURLToPath(new URL("../..", import.meta.url));

/** A build; disposing of it removes its folder. */
export class OtherBuild implements Disposable {
  readonly #folder = new TemporaryFolder();

  /** Its main.ts. */
  get program(): string {
    return this.#folder.file("main.ts");
  }

  /** Unpacks a release. Its SQLite is compiled once, in about a minute, and kept in lib/releases/. */
  static async ofRelease(commit: string): Promise<OtherBuild> {
    const build = new OtherBuild();
    const cwd = build.#folder.path;
    strictEqual(git("archive", "-o", `${cwd}/release.tar`, commit)?.code, 0);
    strictEqual(new Deno.Command("tar", { args: ["xf", "release.tar"], cwd }).outputSync().code, 0);
    const cache = `${PROJECT}lib/releases/${commit}`;
    Deno.mkdirSync(cache, { recursive: true });
    Deno.symlinkSync(cache, `${cwd}/lib`);
    if (!existsSync(`${cache}/libsqlite3.json`)) {
      const args = ["run", "-A", "--no-prompt", "--quiet", "scripts/sqlite.ts"];
      const { success, stderr } = await new Deno.Command(Deno.execPath(), { args, cwd }).output();
      ok(success, new TextDecoder().decode(stderr));
    }
    return build;
  }

  /** Copies this source and its SQLite. */
  static copy(): OtherBuild {
    const build = new OtherBuild();
    const library = [`lib/${libraryFileName()}`, "lib/libsqlite3.json"];
    for (const name of ["deno.json", "deno.lock", "main.ts", "proto", "src", ...library]) {
      cpSync(PROJECT + name, build.#folder.file(name), { recursive: true });
    }
    return build;
  }

  /** Replaces the first occurrence of a text in one of its files. */
  edit(path: string, from: string, to: string): this {
    const file = this.#folder.file(path);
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
    this.#folder[Symbol.dispose]();
  }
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
