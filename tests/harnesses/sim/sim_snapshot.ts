/** The snapshot of a read transaction (F2) on real SQLite, without a reader thread. */
import { OperatingError } from "../../../src/base/errors/errors.ts";
import { logIndex } from "../../../src/base/names/ids.ts";
import type { ParsedRequest } from "../../../src/command/request.ts";
import type { ReadSnapshot } from "../../../src/node/ports/queries.ts";
import { Connection } from "../../../src/sqlite/connection.ts";
import { testLibrary } from "../../../src/sqlite/testing/fixtures.ts";
import { JsonWriter } from "../../../src/state_machine/results/json_writer.ts";
import { writeRows } from "../../../src/state_machine/results/result_encoder.ts";

export function openSimSnapshot(path: string): ReadSnapshot {
  const connection = Connection.open(testLibrary(), { path, mode: "readonly" });
  connection.exec("BEGIN");
  let isOpen = true;
  return {
    query: ({ body, format }) => {
      if (!isOpen) {
        return Promise.reject(new OperatingError("conflict", "the database was replaced"));
      }
      const index = Number(connection.query("SELECT applied_index FROM sqlite_dust_state")[0]?.[0]);
      const json = new JsonWriter();
      using statement = connection.prepare((body as ParsedRequest).statements[0]?.sql ?? "");
      writeRows(json, statement, { format, sink: { onChunk: () => undefined } });
      return Promise.resolve({
        kind: "answer",
        results: `${json.text()}\n`,
        index: logIndex(index),
      });
    },
    close: () => {
      if (isOpen) connection.close();
      isOpen = false;
    },
  };
}
