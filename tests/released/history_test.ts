/** This build lists and restores a recorded history of every format; see make_history.ts. */
import { deepStrictEqual, match, partialDeepStrictEqual } from "node:assert/strict";
import { gunzipSync } from "node:zlib";
import { parseTar } from "nanotar";
import { HISTORY_FORMAT } from "../../src/history/history_file.ts";
import { Connection } from "../../src/sqlite/connection.ts";
import { TemporaryFolder, testLibrary } from "../../src/sqlite/testing/fixtures.ts";
import { dust } from "../support/process.ts";
import type { HistoryFixture } from "./make_history.ts";
import { releaseFolder } from "./releases.ts";

for (let format = 1; format <= HISTORY_FORMAT; format++) {
  Deno.test(`a history of format ${format} is listed and restored`, async () => {
    const stem = releaseFolder(`history_format_${format}`);
    const fixture: HistoryFixture = JSON.parse(Deno.readTextFileSync(`${stem}.json`));
    using folder = new TemporaryFolder();
    const archive = new Uint8Array(gunzipSync(Deno.readFileSync(`${stem}.tar.gz`)));
    for (const { name, data = new Uint8Array() } of parseTar(archive)) {
      Deno.writeFileSync(folder.file(name), data);
    }
    const listed = await dust("history", folder.path, "--json");
    deepStrictEqual([listed.code, listed.stderr], [0, ""]);
    // Later builds may add keys.
    partialDeepStrictEqual(JSON.parse(listed.stdout), fixture.listing);
    for (const [at, { flags, rows }] of fixture.states.entries()) {
      const path = folder.file(`${at}.sqlite`);
      const { stderr } = await dust("restore", "--from", folder.path, ...flags, "--output", path);
      match(stderr, /match the cluster's hashes/);
      using file = Connection.open(testLibrary(), { path, mode: "readonly" });
      deepStrictEqual(file.query(fixture.query), JSON.parse(rows));
    }
  });
}
