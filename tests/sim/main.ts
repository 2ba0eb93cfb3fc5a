/**
 * `deno task sim -- --seeds N [--seed S]`: runs the seeds S to S + N - 1 (S is 1 unless told), prints what
 * was done and survived, and ends with status 1 when something was violated. A failed seed is run again
 * with its trace. `--trace` prints the trace of a single seed in any case, `--twice` runs all seeds twice,
 * `--diverge` lets states become other ones, `--short` leaves out all but the first storm of each run, as the regular tests do;
 * `--every N` prints the sum after every N seeds, `--failures N` goes on until N seeds have failed.
 */
import { readCampaignOptions } from "../support/campaign_options.ts";
import { campaign } from "./campaign.ts";

function print(text: string): void {
  const bytes = new TextEncoder().encode(text);
  for (let at = 0; at < bytes.length;) at += Deno.stdout.writeSync(bytes.subarray(at));
}

async function main(args: readonly string[]): Promise<number> {
  const told = readCampaignOptions(args, {
    numbers: ["seed", "seeds", "failures", "lines", "every"],
    switches: ["trace", "twice", "diverge", "short"],
  });
  const isTraced = told.trace ?? false;
  const failures = await campaign({
    first: told.seed ?? 1,
    count: told.seeds ?? 1,
    failuresMax: told.failures ?? 1,
    traceLines: isTraced ? Infinity : told.lines ?? 60,
    isShort: told.short ?? false,
    diverges: told.diverge ?? false,
    isTwice: told.twice ?? false,
    isTraced,
    every: told.every ?? Infinity,
    print,
  });
  return failures === 0 ? 0 : 1;
}

if (import.meta.main) Deno.exit(await main(Deno.args));
