import { deepStrictEqual, strictEqual, throws } from "node:assert/strict";
import type { Command, ExecuteOptions } from "./command.ts";
import { decodeCommand } from "./command_decoder.ts";
import { encodeCommand } from "./command_encoder.ts";
import { checkCommand, markAsScript } from "./command_reader.ts";
import { attachDedupId } from "./deduplication.ts";
import { parseStagedName, stagedName } from "./load_name.ts";

const ID = "0123456789abcdef".repeat(2);
const STATEMENT = { sql: "SELECT 1", positional: [], named: [] };
const KEY = { kind: "key", user: "me", key: "first", format: 0 } as const;

function command(options: Partial<ExecuteOptions>): Command & { readonly kind: "execute" } {
  return {
    kind: "execute",
    options: { transaction: false, rows: false, timeoutMs: 0, ...options },
    ...{ nowMs: 1, elapsedMs: 0, seed: 2n },
    statements: [STATEMENT],
  };
}

Deno.test("parseStagedName() accepts only a term and an upload id (S6)", () => {
  deepStrictEqual(parseStagedName(stagedName(7, ID)), { term: 7, uploadId: ID });
  for (const name of ["", ID, `-${ID}`, `7-${ID}0`, `7-${ID}\n`, `../7-${ID}`, `7-${ID}/..`]) {
    strictEqual(parseStagedName(name), undefined, name);
  }
});

Deno.test("A command keeps the name of its file beside its other sections (S6)", () => {
  const loadedFile = stagedName(7, ID);
  for (
    const each of [
      { ...command({ loadedFile }), statements: [] },
      { ...command({ loadedFile, lastWriteIndexMax: 9 }), retry: KEY },
    ]
  ) deepStrictEqual(decodeCommand(encodeCommand(each)), each);
});

Deno.test("checkCommand() refuses a load with an invalid or incomplete file name (S6)", () => {
  const invalid = encodeCommand(command({ loadedFile: "../db.sqlite" }));
  throws(() => checkCommand(invalid), /its file name is not valid/);
  const whole = encodeCommand(command({ loadedFile: stagedName(7, ID) }));
  for (let length = 0; length < whole.length; length++) {
    throws(() => checkCommand(whole.slice(0, length)), { code: "bad_request" });
  }
});

Deno.test("markAsScript() marks the statement, and a key can be attached afterward", () => {
  const payload = encodeCommand(command({ lastWriteIndexMax: 9 }));
  markAsScript(payload);
  deepStrictEqual(decodeCommand(attachDedupId(payload, KEY)), {
    ...command({ lastWriteIndexMax: 9 }),
    statements: [{ ...STATEMENT, isScript: true }],
    retry: KEY,
  });
});
