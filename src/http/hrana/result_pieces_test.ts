import { deepStrictEqual } from "node:assert/strict";
import { piecesOf } from "./result_pieces.ts";
import { withRows } from "./statement_result.ts";

Deno.test("piecesOf() finds the same rows and results wherever the chunks end", async () => {
  const row = JSON.stringify([{ type: "text", value: '\ufeff"]},[{é😀$&\\' }, { type: "null" }]);
  const head = '{"cols":[{"name":"[\\"","decltype":null}],"rows":[';
  const results = [
    `${head}${row},${row}],"affected_row_count":0,"last_insert_rowid":null}`,
    `${head}],"affected_row_count":0,"last_insert_rowid":null}`,
    '{"error_v2":{"message":"[","sqlite":{"code":1}}}',
    `${head}${row}],"error_v2":{"message":"no","sqlite":{"code":1}}}`,
  ];
  const bytes = new TextEncoder().encode(`[${results.join()}]`);
  for (const size of [1, 2, 3, 7, 50, bytes.length]) {
    const count = Math.ceil(bytes.length / size);
    const chunks = Array.from(
      { length: count },
      (_, at) => bytes.slice(at * size, (at + 1) * size),
    );
    const found: string[] = [];
    const rows: string[] = [];
    for await (const piece of piecesOf(ReadableStream.from(chunks))) {
      if (piece.kind === "result") found.push(withRows(piece.text, rows.splice(0)));
      else {
        deepStrictEqual([piece.head, new Set(piece.rows)], [head, new Set([row])]);
        rows.push(...piece.rows);
      }
    }
    deepStrictEqual(found, results, `chunks of ${size}`);
  }
});
