import { deepStrictEqual } from "node:assert/strict";
import { parseConnection } from "../connection_state.ts";
import { Real } from "../value.ts";
import { decodeForwardedRead, encodeForwardedRead } from "./peer_json.ts";
import { decodeRecords, newResult, RecordReader } from "./result_records.ts";

const TEXT = JSON.stringify([{ type: "text", value: '\ufeff"]},\n[{é😀$&\\' }, { type: "null" }]);
const FLOATS = `[${
  ["-0", "9.0e+999", "-9.0e+999", "0.1"].map((each) => `{"type":"float","value":${each}}`)
}]`;
const COLUMNS = '[{"name":"[\\"","decltype":null}]';
const ERROR = { message: "no\n", sqlite: { code: 19 } };
const DESCRIPTION = '{"params":[],"cols":[],"is_explain":false,"is_readonly":true}';
const STATE = "1_0_-9223372036854775808_2_7";

const RECORDS = [
  ...[`c${COLUMNS}`, TEXT, FLOATS, "d2 -9223372036854775808", "c[]", "", "d0 0"],
  ...[`c${COLUMNS}`, TEXT, `e${JSON.stringify(ERROR)}`, `p${DESCRIPTION}`, `s${STATE}`, ""],
].join("\n");
const EXPECTED = {
  statements: [
    {
      ...newResult(COLUMNS),
      rows: [TEXT, FLOATS],
      changeCount: 2,
      lastInsertRowid: "-9223372036854775808",
    },
    newResult(),
    { ...newResult(COLUMNS), rows: [TEXT], error: ERROR },
    { ...newResult(), description: DESCRIPTION },
  ],
  connection: parseConnection(STATE),
};

Deno.test("records decode to the same results, wherever their chunks end", () => {
  deepStrictEqual(decodeRecords(RECORDS), EXPECTED);
  const bytes = new TextEncoder().encode(RECORDS);
  for (const size of [1, 2, 3, 7, 50, bytes.length]) {
    const [reader, decoder] = [new RecordReader(), new TextDecoder("utf-8", { ignoreBOM: true })];
    const parts = Array.from(
      { length: Math.ceil(bytes.length / size) },
      (_, at) =>
        reader.read(decoder.decode(bytes.slice(at * size, (at + 1) * size), { stream: true })),
    );
    const rows: string[] = [];
    const statements = parts.flatMap((part) => part.statements).flatMap((result) => {
      rows.push(...result.rows);
      return result.isComplete ? [{ ...result, rows: rows.splice(0) }] : [];
    });
    deepStrictEqual({ statements, connection: parts.at(-1)?.connection }, EXPECTED);
  }
});

Deno.test("a forwarded read keeps its values, names and connection", () => {
  const reals = [-0, 1, Infinity, -Infinity].map((value) => new Real(value));
  const positional = [null, -1, 2n ** 62n, "1", Uint8Array.of(0, 255), ...reals];
  const statements = [{ sql: "A", positional, named: [{ name: "$a", value: 1 }] }];
  for (const connection of [undefined, parseConnection(STATE)]) {
    const request = { kind: "parsed", statements, connection } as const;
    deepStrictEqual(decodeForwardedRead(encodeForwardedRead(request)), request);
  }
});
