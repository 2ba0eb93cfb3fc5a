/**
 * `dust recover DATA_DIR|REPORT...`: shows how far each of the nodes that are left is, who has the newest log, and what
 * going on with them would lose; with --write-peers it writes the raft/peers.json that the nodes obey at their next
 * start (server/recovery/quorum_recovery.ts). Reports are what --json printed on other machines; there the same file is yours to write.
 * Where all states are known to be wrong, --trust lets one node go on with its own all the same.
 * Of a node by itself --cut-log keeps what its damaged log has before the damage (server/recovery/log_repair.ts).
 * Until then nothing is changed. Exit status as `dust check`; 1 also for what is refused.
 */
import { FatalError } from "../base/errors.ts";
import { listFlag, switchFlag, textFlag } from "../config/flag.ts";
import { formatFlags } from "../config/flag_help.ts";
import { parseFlags } from "../config/flag_parser.ts";
import { DenoClock } from "../os/deno_clock.ts";
import { prepareLibrary } from "../sqlite/loader.ts";
import { look, LOOK_FLAGS, orRefused, refuseUsage } from "./check.ts";
import { InspectionRefusal } from "../server/recovery/inspection.ts";
import { nameOf, type NodeReport, parseReport } from "../server/recovery/inspection_report.ts";
import { repairLog } from "../server/recovery/log_repair.ts";
import { print } from "./print.ts";
import {
  assertOwn,
  factsOf,
  trustState,
  writePeersFile,
} from "../server/recovery/recovery_files.ts";
import { overview } from "../server/recovery/recovery_overview.ts";
import {
  type PeerLine,
  peersFor,
  planRecovery,
  reasonAgainstTrust,
} from "../server/recovery/recovery_plan.ts";

const RECOVERY = "Recovery";

const RECOVER_FLAGS = {
  "write-peers": listFlag({
    group: RECOVERY,
    placeholder: "ADDR,...",
    meaning:
      "Write raft/peers.json with these nodes, by Raft address or as name=host:port, into each " +
      "directory given that is one of theirs",
  }),
  "cut-log": switchFlag({
    group: RECOVERY,
    meaning: "For a node by itself whose log is damaged: go on with what is before the damage",
  }),
  "trust": textFlag({
    group: RECOVERY,
    placeholder: "NODE",
    meaning:
      "Where no node has a right state: let this one go on with its own; the others take that",
  }),
  "accept-data-loss": textFlag({
    group: RECOVERY,
    placeholder: "WORDS",
    meaning: "The words that a refusal names",
  }),
  ...LOOK_FLAGS,
} as const;

const USAGE = "Usage: dust recover [flags] DATA_DIR|REPORT...";

/** What an operand was. */
interface Looked {
  readonly report: NodeReport;
  /** On this machine; undefined for a report from elsewhere. */
  readonly directory: string | undefined;
  /** Where the data is, in words: nodes on several machines mostly have it at one path. */
  readonly place: string;
}

/** Runs the command. @returns the exit status. */
export async function recover(argv: readonly string[]): Promise<number> {
  const parsed = parseFlags(RECOVER_FLAGS, { argv, environment: {}, environmentPrefix: undefined });
  if (parsed.kind === "help") return print(Deno.stdout, help(), 0);
  if (parsed.kind === "wrong") return refuseUsage(parsed.message, USAGE);
  const { values, operands } = parsed;
  if (operands.length === 0) return refuseUsage("No data directory given", USAGE);
  const listed = values["write-peers"];
  const accepted = values["accept-data-loss"];
  if (parsed.given.has("write-peers") && listed.length === 0) {
    return refuseUsage("-write-peers names no node", USAGE);
  }
  const trusted = values.trust;
  if (trusted !== "" && listed.length > 0) {
    return refuseUsage("-trust and -write-peers are two steps: give one of them", USAGE);
  }
  if (values["cut-log"]) {
    const [directory, excess] = operands;
    if (directory === undefined || excess !== undefined || trusted !== "" || listed.length > 0) {
      return refuseUsage("-cut-log is for one data directory, and goes with no other step", USAGE);
    }
    return await orRefused(() => cutLog(directory, { ...values, accepted }));
  }
  if (accepted !== "" && listed.length === 0 && trusted === "") {
    return refuseUsage("-accept-data-loss goes with -write-peers, -trust or -cut-log", USAGE);
  }
  return await orRefused(async () => {
    const looked: Looked[] = [];
    for (const operand of operands) looked.push(await lookAt(operand, values));
    if (trusted !== "" || listed.length > 0) {
      for (const { directory } of looked) await assertOwn(directory);
    }
    const reports = looked.map(({ report }) => report);
    const text = values.json
      ? reports.map((report) => `${JSON.stringify(report)}\n`).join("")
      : overview(looked.map(({ report, place }) => ({ ...report, directory: place })));
    print(Deno.stdout, text, 0);
    if (trusted !== "") return await trust(looked, { name: trusted, accepted });
    if (listed.length === 0) return planRecovery(reports).kind === "impossible" ? 1 : 0;
    const outcome = peersFor(reports, { listed, accepted });
    if (outcome.kind === "refused") {
      return print(Deno.stderr, `fatal: Cannot recover: ${outcome.reason}\n`, 1);
    }
    return await writePeers(looked, { peers: outcome.peers, isQuiet: values.json });
  });
}

async function cutLog(
  directory: string,
  { accepted, ...values }: Parameters<typeof look>[1] & { readonly accepted: string },
): Promise<number> {
  await assertOwn(directory);
  const { signal } = new AbortController();
  const sqlite = await prepareLibrary({ path: values["sqlite-lib"], signal });
  if (sqlite === undefined) throw new FatalError(1, "Cannot recover: stopped");
  const { kind, text } = await repairLog({
    directory,
    library: sqlite.library,
    ramDirectory: values["ram-dir"],
    clock: new DenoClock(),
    accepted,
    onLong: (long) => void print(Deno.stderr, `${directory}: ${long}\n`, 0),
  });
  return kind === "repaired"
    ? print(Deno.stdout, `${text}\n`, 0)
    : print(Deno.stderr, `fatal: Cannot recover ${directory}: ${text}\n`, 1);
}

async function lookAt(
  operand: string,
  values: Parameters<typeof look>[1],
): Promise<Looked> {
  const facts = await factsOf(operand);
  if (facts?.isFile !== true) {
    return { report: await look(operand, values), directory: operand, place: operand };
  }
  const report = parseReport(await Deno.readTextFile(operand));
  if (report === undefined) {
    throw new InspectionRefusal(66, `Cannot use ${operand}: it is no report of dust check --json`);
  }
  const place = `${report.directory} on the machine of ${operand}`;
  return { report, directory: undefined, place };
}

/** From the next start on the node's state counts as right. */
async function trust(
  looked: readonly Looked[],
  request: { readonly name: string; readonly accepted: string },
): Promise<number> {
  const reason = reasonAgainstTrust(looked.map(({ report }) => report), request);
  if (reason !== undefined) return print(Deno.stderr, `fatal: Cannot recover: ${reason}\n`, 1);
  const { name } = request;
  const chosen = looked.find(({ report }) => nameOf(report) === name);
  if (chosen?.directory === undefined || chosen.report.log === null) {
    const text = `fatal: Cannot recover: ${name} is on another machine; say the same there, with ` +
      "the reports of the others\n";
    return print(Deno.stderr, text, 1);
  }
  const { log } = chosen.report;
  await trustState({ dataDirectory: chosen.directory, ...log });
  const text = `${name} goes on with its state. Start all nodes: the others take it from there.\n`;
  return print(Deno.stdout, text, 0);
}

async function writePeers(
  looked: readonly Looked[],
  { peers, isQuiet }: { readonly peers: readonly PeerLine[]; readonly isQuiet: boolean },
): Promise<number> {
  const say = (text: string): void => {
    print(isQuiet ? Deno.stderr : Deno.stdout, `${text}\n`, 0);
  };
  const text = `${JSON.stringify(peers)}\n`;
  const missing: string[] = [];
  say("");
  for (const { id } of peers) {
    const directory = looked.find(({ report }) => nameOf(report) === id)?.directory;
    if (directory === undefined) missing.push(id);
    else say(`written: ${await writePeersFile(directory, text)}`);
  }
  if (missing.length > 0) {
    say(
      `On ${
        missing.join(", ")
      } write this into raft/peers.json of the data directory: ${text.trim()}`,
    );
  }
  say(
    "Now start all of them. The others of the old cluster must not be started on their old data: a majority of them would be " +
      "the old cluster again, and take writes that the new one never has.",
  );
  return 0;
}

function help(): string {
  return `${USAGE}

For a cluster that has lost its majority for good. Shows how far each of the nodes that are left is, who
has the newest log, and what going on without the others would lose. Give the directories of all nodes that
are left; for those on other machines, files with what dust check --json prints there.

Also for a cluster that serves nobody since all of its nodes are in quarantine: nobody has a right state then,
and --trust says whose goes on.

A node by itself whose log is damaged goes on with what is before the damage, or with its state where that has
more, after --cut-log: it names the last entry that is kept, and changes nothing before that is accepted.

${formatFlags(RECOVER_FLAGS)}`;
}
