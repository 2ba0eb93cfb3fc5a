/** The buttons that save rows as a file. */
import type { VNode } from "preact";
import { type ExportFormat, exportText } from "../../tools/import/table_writer.ts";
import { saveFile } from "../api/http.ts";
import type { Rows } from "../sql/values.ts";
import type { Job } from "./progress.tsx";

export function ExportButtons({ name, read, job }: {
  /** Of the file, without its ending. */
  readonly name: string;
  readonly read: () => Rows | Promise<Rows>;
  /** The caller shows its progress and its error. */
  readonly job: Job;
}): VNode {
  const save = (format: ExportFormat): void =>
    job.start(async (report) => {
      report("Exporting");
      saveFile(`${name}.${format}`, new Blob([exportText(format, await read())]));
      return "";
    });
  return (
    <>
      <button type="button" disabled={job.isRunning} onClick={() => save("csv")}>Export CSV</button>
      <button type="button" disabled={job.isRunning} onClick={() => save("json")}>
        Export JSON
      </button>
    </>
  );
}
