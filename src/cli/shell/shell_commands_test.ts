import { deepStrictEqual } from "node:assert/strict";
import { dotCommandUsages } from "./shell_commands.ts";

Deno.test("docs/shell.md lists every dot command with its arguments", () => {
  const page = Deno.readTextFileSync(new URL("../../../docs/shell.md", import.meta.url));
  const [table = ""] = /^## Commands\n[^]*?^## /m.exec(page) ?? [];
  const listed = [...table.matchAll(/`(\.[^`]+)`/g)].map(([, usage = ""]) =>
    usage.replace("\\", "")
  );
  deepStrictEqual(listed.sort(), [...dotCommandUsages().keys()].sort());
});
