/**
 * Prints what `--history` costs writes, and the time and peak memory of a restore for two amounts of
 * entries. The time includes the command's startup. Needs GNU time.
 *
 *   deno run -A tests/figures/history.ts [SECONDS_OF_WRITES]
 */
import { TemporaryFolder } from "../../src/sqlite/testing/fixtures.ts";
import { query } from "../limits/client.ts";
import { printWriteCosts } from "./cost_of.ts";
import { timeCommand } from "./process_memory.ts";
import { dust } from "./servers.ts";
import { printRow } from "./table.ts";
import { measure, setUp, WRITE } from "./workloads.ts";

const TURNS = 15;
const SHIPPING_MS = 2_000;

async function printRestore(seconds: number): Promise<void> {
  using folder = new TemporaryFolder();
  const history = folder.file("history");
  let writes: number;
  {
    await using cluster = await dust(3, ["--history", history]);
    await setUp(cluster.leader);
    await measure([cluster.leader], { workload: WRITE, clients: 64 }, seconds);
    const counted = await query(cluster.leader.url, ["SELECT count(*) - 10000 FROM dust_bench"]);
    writes = JSON.parse(counted).results[0].values[0][0];
    await new Promise((resolve) => setTimeout(resolve, SHIPPING_MS));
  }
  const usage = await timeCommand(["restore", "--from", history, "--output", folder.file("db")]);
  printRow(
    ...[writes.toLocaleString("en"), seconds, usage.seconds.toFixed(1)],
    ...[(seconds / usage.seconds).toFixed(1), usage.peakMb.toFixed(0)],
  );
}

{
  using folder = new TemporaryFolder();
  const flags = ["--history", folder.file("history")];
  await printWriteCosts([{ title: "Default" }, { title: "`--history`", flags }], TURNS);
}
const seconds = Number(Deno.args[0] ?? 60);
printRow("Writes", "Seconds to write", "To restore", "Times as fast", "Peak memory, MB");
await printRestore(seconds / 10);
await printRestore(seconds);
