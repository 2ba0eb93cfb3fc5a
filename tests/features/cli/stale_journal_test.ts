/** No database is saved beside a journal of an older one, and none is restored without its own. */
import { deepStrictEqual, match, rejects } from "node:assert/strict";
import { shellWord } from "../../../src/base/messages/shell_word.ts";
import { TemporaryFolder } from "../../../src/sqlite/testing/fixtures.ts";
import { eventually, get, mustExecute } from "../../support/cluster.ts";
import { dustCommand, startNode } from "../../support/process.ts";

Deno.test("a backup beside an old -wal or -journal file is refused", async () => {
  using folder = new TemporaryFolder();
  for (const name of ["a", "a-wal", "b-journal"]) Deno.writeTextFileSync(folder.file(name), "old");
  Deno.symlinkSync("a", folder.file("link"));
  const [settings, sub] = [folder.file("backup.json"), { dir: folder.path, name: "a" }];
  const members = { type: "file", interval: "1s", no_compress: true, continue_on_failure: true };
  Deno.writeTextFileSync(settings, JSON.stringify({ ...members, sub }));
  await using node = await startNode({ flags: ["--auto-backup", settings] });
  await mustExecute({ node }, ["CREATE TABLE t(a)"]);
  const commands = [
    "dust backup a",
    "dust backup link",
    "echo .backup b | dust shell --bail >&2",
    "dust backup - > b",
  ];
  for (const command of commands) {
    const args = ["-c", command.replace("dust", dustCommand().map(shellWord).join(" "))];
    const options = { args, cwd: folder.path, env: { DUST_HOST: node.url } };
    const { code, stderr } = await new Deno.Command("sh", options).output();
    match(new TextDecoder().decode(stderr), /(a-wal|b-journal) exists, and SQLite would apply/);
    deepStrictEqual([code, Deno.readTextFileSync(folder.file("a"))], [1, "old"], command);
  }
  await eventually(async () => /a-wal exists/.test(await get({ node }, "/status")), "the error");
  await rejects(
    startNode({ flags: ["--auto-restore", settings] }),
    /Cannot restore .*a-wal is part of the database/,
  );
});
