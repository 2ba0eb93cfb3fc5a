/**
 * Tests campaign option parsing: a typo must stop a campaign before it starts.
 */
import { deepStrictEqual, match, strictEqual } from "node:assert/strict";
import { readCampaignOptions } from "./campaign_options.ts";

Deno.test("readCampaignOptions() parses numbers, strings and switches by name", () => {
  const names = {
    numbers: ["seeds"],
    amounts: ["minutes"],
    texts: ["plant"],
    switches: ["trace", "short"],
  };
  const args = ["--", "--minutes", "0.5", "--plant", "all", "--trace"];
  deepStrictEqual(
    { ...readCampaignOptions(args, names) },
    { minutes: 0.5, plant: "all", trace: true },
  );
});

Deno.test("A campaign with a misspelled option or number does not start", async () => {
  for (
    const words of [["--seedz", "2"], ["--seeds", "x"], ["--seeds", ""], ["--seeds", "1.5"], ["5"]]
  ) {
    const { code, stdout, stderr } = await new Deno.Command(Deno.execPath(), {
      args: ["run", "-A", "--no-prompt", "--quiet", "tests/harnesses/sim/main.ts", ...words],
    }).output();
    strictEqual(code, 2);
    strictEqual(stdout.length, 0);
    match(new TextDecoder().decode(stderr), /^.+\nOptions: --seed N, /);
  }
});
