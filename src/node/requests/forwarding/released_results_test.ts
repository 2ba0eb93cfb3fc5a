import { deepStrictEqual, strictEqual } from "node:assert/strict";
import { decodeRecords, RECORDS_FORMAT } from "../../../command/hrana/result_records.ts";
import { FORMAT } from "../../../command/request.ts";
import { viaReleasedForm } from "./released_results.ts";

const ELEMENT = { cols: [], rows: [], affected_row_count: 2, last_insert_rowid: "7" };

function rowidsOf({ results }: { results: unknown }) {
  return decodeRecords(results as string).statements.map((each) => each.lastInsertRowid);
}

Deno.test("results in the released form become records, whether they are small, large or streamed", async () => {
  for (const count of [0, 1, 5_000]) {
    const text = JSON.stringify(Array(count).fill(ELEMENT));
    for (const results of [text, new Blob([text]).stream()]) {
      const response = await viaReleasedForm(RECORDS_FORMAT, (format) => {
        strictEqual(format, FORMAT.hrana | FORMAT.errorCodes);
        return Promise.resolve({ results, raftIndex: 3 });
      });
      deepStrictEqual(rowidsOf(response), Array(count).fill("7"));
    }
  }
});
