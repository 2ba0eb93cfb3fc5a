/**
 * Tests the command-line syntax (Go's, as in rqlited) and flags set through the environment.
 */
import { deepStrictEqual, ok, strictEqual } from "node:assert/strict";
import {
  choiceFlag,
  countFlag,
  durationFlag,
  listFlag,
  sizeFlag,
  switchFlag,
  textFlag,
} from "./flag.ts";
import { environmentName, type FlagOutcome, parseFlags } from "./flag_parser.ts";
import { formatFlags } from "./flag_help.ts";

const TABLE = {
  "node-id": textFlag({ group: "A", placeholder: "ID", description: "Name" }),
  "fk": switchFlag({ group: "A", description: "Keys" }),
  "step-down": switchFlag({ group: "B", description: "Hand over", on: true }),
  "snap": countFlag({ group: "B", initial: 8192, max: 9000, description: "Entries" }),
  "wait": durationFlag({ group: "B", initial: "10s", minMs: 5, description: "Pause" }),
  "body": sizeFlag({ group: "B", initial: 2 ** 20, max: 2 ** 30, description: "Bytes" }),
  "join": listFlag({ group: "B", placeholder: "ADDRESS,...", description: "Addresses" }),
  "level": choiceFlag({
    group: "B",
    choices: ["WARN", "INFO"],
    initial: "WARN",
    description: "Level",
  }),
  "host": textFlag({ group: "C", placeholder: "HOST", description: "Host", aliases: ["H"] }),
  "version": switchFlag({ group: "C", description: "Version", commandLineOnly: true }),
} as const;

function parse(
  argv: readonly string[],
  environment: Record<string, string> = {},
): FlagOutcome<typeof TABLE> {
  return parseFlags(TABLE, { argv, environment });
}

/** The flags that were set and the operands, or the error message. */
function summary(argv: readonly string[], environment: Record<string, string> = {}): unknown {
  const outcome = parse(argv, environment);
  if (outcome.kind === "help") return "help";
  if (outcome.kind === "wrong") return outcome.message;
  const given = Object.entries(outcome.values).filter(([name]) => outcome.given.has(name));
  return [Object.fromEntries(given), ...outcome.operands];
}

Deno.test("parseFlags() takes one dash or two, a space or an equals sign", () => {
  for (const argv of [["-node-id", "7"], ["--node-id", "7"], ["-node-id=7"], ["--node-id=7"]]) {
    deepStrictEqual(summary([...argv, "data"]), [{ "node-id": "7" }, "data"]);
  }
  deepStrictEqual(summary(["-node-id="]), [{ "node-id": "" }]);
  deepStrictEqual(summary(["-node-id", "-fk"]), [{ "node-id": "-fk" }]);
  deepStrictEqual(summary(["-node-id=a=b"]), [{ "node-id": "a=b" }]);
  deepStrictEqual(summary(["-H", "here", "--host=there"]), [{ host: "there" }]);
});

Deno.test("parseFlags() gives a switch a value only after an equals sign", () => {
  deepStrictEqual(summary(["-fk", "false"]), [{ fk: true }, "false"]);
  for (const no of ["0", "f", "F", "false", "FALSE", "False"]) {
    deepStrictEqual(summary([`-step-down=${no}`]), [{ "step-down": false }]);
  }
  for (const yes of ["1", "t", "T", "true", "TRUE", "True"]) {
    deepStrictEqual(summary([`--fk=${yes}`]), [{ fk: true }]);
  }
  strictEqual(summary(["-fk=yes"]), 'Flag -fk must be true or false, not "yes"');
  strictEqual(summary(["-fk="]), 'Flag -fk must be true or false, not ""');
});

Deno.test("parseFlags() reads flags before and after an operand, and stops at --", () => {
  deepStrictEqual(summary(["-fk", "data", "-snap", "1"]), [{ fk: true, snap: 1 }, "data"]);
  deepStrictEqual(summary(["-fk", "--", "-snap"]), [{ fk: true }, "-snap"]);
  deepStrictEqual(summary(["-"]), [{}, "-"]);
  deepStrictEqual(summary([""]), [{}, ""]);
});

Deno.test("parseFlags() says what is wrong in one sentence", () => {
  strictEqual(summary(["-nope"]), "Unknown flag: -nope");
  strictEqual(summary(["--nope=1"]), "Unknown flag: -nope");
  strictEqual(summary(["---fk"]), "Invalid flag syntax: ---fk");
  strictEqual(summary(["-=1"]), "Invalid flag syntax: -=1");
  strictEqual(summary(["-node-id"]), "Flag -node-id needs a value");
  strictEqual(
    summary(["-snap", "9001"]),
    'Flag -snap must be a whole number from 0 to 9000, not "9001"',
  );
  strictEqual(
    summary(["-wait", "10"]),
    'Flag -wait must be a duration of at least 5ms, such as 500ms, 10s or 1m30s, not "10"',
  );
  strictEqual(summary(["-level", "LOUD"]), 'Flag -level must be one of WARN, INFO, not "LOUD"');
});

Deno.test("parseFlags() parses each type and rejects near misses", () => {
  deepStrictEqual(
    summary(["-snap", "9000", "-wait", "5ms", "-level", "info", "-join", "a:1, b:2,"]),
    [
      { snap: 9000, wait: 5, join: ["a:1", "b:2"], level: "INFO" },
    ],
  );
  for (const [text, bytes] of [["0", 0], ["7B", 7], ["2KiB", 2048], ["1GiB", 2 ** 30]] as const) {
    deepStrictEqual(summary(["-body", text]), [{ body: bytes }]);
  }
  for (const text of ["", "-1", "+1", "010", "1e3", "1.5", "0x10", " 1", "1 "]) {
    strictEqual(parse(["-snap", text]).kind, "wrong", text);
    strictEqual(parse(["-body", text]).kind, "wrong", text);
  }
  for (const text of ["1kb", "1MB", "1073741825", "2GiB"]) {
    strictEqual(parse(["-body", text]).kind, "wrong", text);
  }
  for (const text of ["4ms", "-1s", "1d", ""]) {
    strictEqual(parse(["-wait", text]).kind, "wrong", text);
  }
});

Deno.test("parseFlags() reads the environment, and the command line wins", () => {
  strictEqual(environmentName("raft-snap-int"), "DUST_RAFT_SNAP_INT");
  const environment = { DUST_NODE_ID: "env", DUST_FK: "false", DUST_STEP_DOWN: "0", DUST_SNAP: "" };
  deepStrictEqual(summary(["-node-id", "argv"], environment), [
    { "node-id": "argv", "fk": false, "step-down": false },
  ]);
  strictEqual(
    summary([], { DUST_SNAP: "many" }),
    'Flag DUST_SNAP must be a whole number from 0 to 9000, not "many"',
  );
  deepStrictEqual(summary([], { DUST_VERSION: "1.2.3" }), [{}]);
});

Deno.test("parseFlags() treats -h, -help and --help as a help request, unless they are flags", () => {
  for (const word of ["-h", "-help", "--help", "--h"]) strictEqual(summary([word, "x"]), "help");
  const table = { hot: switchFlag({ group: "A", description: "Hot", aliases: ["h"] }) } as const;
  const outcome = parseFlags(table, { argv: ["-h"] });
  strictEqual(outcome.kind, "values");
});

Deno.test("parseFlags() gives every flag its default", () => {
  const outcome = parse([]);
  strictEqual(outcome.kind, "values");
  if (outcome.kind !== "values") return;
  deepStrictEqual(outcome.values, {
    "node-id": "",
    "fk": false,
    "step-down": true,
    "snap": 8192,
    "wait": 10_000,
    "body": 2 ** 20,
    "join": [],
    "level": "WARN",
    "host": "",
    "version": false,
  });
});

Deno.test("formatFlags() groups flags and folds at 100 columns", () => {
  const long = "word ".repeat(30).trim();
  const text = formatFlags({
    ...TABLE,
    "a-flag-whose-name-leaves-no-room": textFlag({
      group: "C",
      placeholder: "TEXT",
      description: long,
    }),
  });
  deepStrictEqual(text.split("\n").filter((line) => line.endsWith(":")), ["A:", "B:", "C:"]);
  ok(text.split("\n").every((line) => line.length <= 100));
  strictEqual(text.match(/word/g)?.length, 30);
  ok(text.includes("  --body BYTES                          Bytes (default 1MiB)\n"));
  ok(text.includes("  -H, --host HOST "));
});

Deno.test("parseFlags() takes no value of a flag for an operand, and no SQL comment for a flag", () => {
  const argv = ["a", "--node-id", "--b", "-", "-fk", "c", "--", "--wait", "d"];
  const source = { argv };
  const outcome = parseFlags(TABLE, source);
  ok(outcome.kind !== "help" && outcome.kind !== "wrong");
  deepStrictEqual(outcome.operands, ["a", "-", "c", "--wait", "d"]);
  deepStrictEqual([outcome.values["node-id"], outcome.values.fk], ["--b", true]);
  strictEqual(parseFlags(TABLE, { ...source, argv: ["a", "--nope"] }).kind, "wrong");
  strictEqual(parseFlags(TABLE, { ...source, argv: ["a", "--help"] }).kind, "help");
  deepStrictEqual(summary(["a", "-- b", "--c\nd"]), [{}, "a", "-- b", "--c\nd"]);
});
