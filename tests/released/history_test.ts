/** This build lists and restores the recorded histories of every release; see make_history.ts. */
import { deepStrictEqual, match, partialDeepStrictEqual } from "node:assert/strict";
import { gunzipSync } from "node:zlib";
import { parseTar } from "nanotar";
import { Connection } from "../../src/sqlite/connection.ts";
import { TemporaryFolder, testLibrary } from "../../src/sqlite/testing/fixtures.ts";
import { dust } from "../support/process.ts";
import { HISTORY_KINDS, type HistoryFixture } from "./make_history.ts";
import { releaseFolder, releases } from "./releases.ts";

const WITHOUT_HISTORY = ["25382b2", "7f6cc025"];

const RECORDED = releases().filter((release) => !WITHOUT_HISTORY.includes(release))
  .flatMap((release) => HISTORY_KINDS.map((kind) => `${release}/history/${kind}`));

for (const name of ["history_format_1", ...RECORDED]) {
  Deno.test(`${name} is listed and restored`, async () => {
    const stem = releaseFolder(name);
    const fixture: HistoryFixture = JSON.parse(Deno.readTextFileSync(`${stem}.json`));
    using folder = new TemporaryFolder();
    const archive = new Uint8Array(gunzipSync(Deno.readFileSync(`${stem}.tar.gz`)));
    for (const { name, data = new Uint8Array() } of parseTar(archive)) {
      Deno.writeFileSync(folder.file(name), data);
    }
    const source = [folder.path];
    if (fixture.identity !== undefined) {
      Deno.writeTextFileSync(folder.file("key"), fixture.identity);
      source.push("--identity", folder.file("key"));
    }
    const listed = await dust("history", ...source, "--json");
    deepStrictEqual([listed.code, listed.stderr], [0, ""]);
    // Later builds may add keys.
    partialDeepStrictEqual(JSON.parse(listed.stdout), fixture.listing);
    for (const [at, { flags, rows }] of fixture.states.entries()) {
      const path = folder.file(`${at}.sqlite`);
      const { stderr } = await dust("restore", "--from", ...source, ...flags, "--output", path);
      match(stderr, /match the cluster's hashes/);
      using file = Connection.open(testLibrary(), { path, mode: "readonly" });
      deepStrictEqual(file.query(fixture.query), JSON.parse(rows));
    }
  });
}
