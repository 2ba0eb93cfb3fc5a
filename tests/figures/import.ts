/**
 * Prints the time and the shell's peak memory for `.import` of a CSV file into a new single node.
 * The time includes the shell's startup. Needs GNU time.
 *
 *   deno run -A tests/figures/import.ts [ROWS...]
 */
import { TemporaryFolder } from "../../src/sqlite/testing/fixtures.ts";
import { query } from "../limits/client.ts";
import { startNode } from "../support/process.ts";
import { timeCommand } from "./process_memory.ts";
import { printRow } from "./table.ts";

const ROWS_PER_CHUNK = 10_000;

function writeCsv(path: string, rows: number): void {
  Deno.writeTextFileSync(path, "id,name,zip,price,day,note\n");
  for (let from = 0; from < rows; from += ROWS_PER_CHUNK) {
    const lines = Array.from({ length: Math.min(ROWS_PER_CHUNK, rows - from) }, (_, at) => {
      const id = from + at;
      const zip = String(id % 100_000).padStart(5, "0");
      return `${id},Customer ${id},${zip},${id % 1000}.25,2024-01-02,"Paid, and shipped"\n`;
    });
    Deno.writeTextFileSync(path, lines.join(""), { append: true });
  }
}

async function measure(rows: number): Promise<{ fileMb: number; seconds: number; peakMb: number }> {
  using folder = new TemporaryFolder();
  const csv = folder.file("rows.csv");
  writeCsv(csv, rows);
  await using node = await startNode();
  const [host = "", port = ""] = node.httpAddress.split(":");
  const usage = await timeCommand(
    ["shell", "-H", host, "-p", port, "--bail"],
    `.import "${csv}" t\n`,
  );
  const counted = await query(node.url, ["SELECT count(*) FROM t"]);
  if (!counted.includes(`[[${rows}]]`)) throw new Error(`Expected ${rows} rows: ${counted}`);
  return { fileMb: Deno.statSync(csv).size / 1e6, ...usage };
}

printRow("Rows", "File, MB", "Seconds", "Peak memory of the shell, MB");
for (const rows of Deno.args.length > 0 ? Deno.args.map(Number) : [1, 100_000, 1_000_000]) {
  const { fileMb, seconds, peakMb } = await measure(rows);
  printRow(rows.toLocaleString("en"), fileMb.toFixed(0), seconds.toFixed(1), peakMb.toFixed(0));
}
