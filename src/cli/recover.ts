/**
 * `dust recover DATA_DIR|REPORT...`: shows the log position of each surviving node, which one has
 * the newest log, and what recovering with these nodes would lose. A REPORT is the output of --json
 * from another machine. Nothing is modified unless one of these flags is given:
 *
 * - `--write-peers` writes the raft/peers.json that the nodes act on at their next start
 *   (recovery/quorum_recovery.ts). On other machines the operator writes the same file.
 * - `--trust` makes one node's database authoritative when every replica is known to be wrong.
 * - `--cut-log` truncates a single node's log at the damage (recovery/log_repair.ts).
 *
 * Exit statuses are those of `dust check`; a refused request also exits with 1.
 */
import { FatalError } from "../base/errors/errors.ts";
import { listFlag, switchFlag, textFlag } from "../config/flag.ts";
import { formatFlags } from "../config/flag_help.ts";
import { parseFlags } from "../config/flag_parser.ts";
import { DenoClock } from "../base/os/deno_clock.ts";
import { prepareLibrary } from "../sqlite/loader.ts";
import { inspectDirectory, INSPECTION_FLAGS, runReportingErrors, usageError } from "./check.ts";
import { InspectionError } from "../data_directory/recovery/inspection.ts";
import {
  type InspectionReport,
  nameOf,
  parseReport,
} from "../data_directory/recovery/inspection_report.ts";
import { repairLog } from "../data_directory/recovery/log_repair.ts";
import { print } from "./print.ts";
import {
  assertSameUser,
  statIfExists,
  trustState,
  writePeersFile,
} from "../data_directory/recovery/recovery_files.ts";
import { overview } from "../data_directory/recovery/recovery_overview.ts";
import {
  type PeerEntry,
  peersFor,
  planRecovery,
  reasonAgainstTrust,
} from "../data_directory/recovery/recovery_plan.ts";

const RECOVERY = "Recovery";

const RECOVER_FLAGS = {
  "write-peers": listFlag({
    group: RECOVERY,
    repeat: "adds",
    placeholder: "ADDR,...",
    description:
      "Write raft/peers.json listing these nodes (Raft address or name=host:port) into each " +
      "given directory that belongs to one of them",
  }),
  "cut-log": switchFlag({
    group: RECOVERY,
    description: "Truncate the damaged log of a single-node cluster at the first damage",
  }),
  "trust": textFlag({
    group: RECOVERY,
    repeat: "is refused",
    placeholder: "NODE",
    description:
      "If no node has a healthy database, keep this node's and re-seed the others from it",
  }),
  "accept-data-loss": textFlag({
    group: RECOVERY,
    placeholder: "WORDS",
    description: "Confirm possible data loss with the exact phrase that the command printed",
  }),
  ...INSPECTION_FLAGS,
} as const;

const USAGE = "Usage: dust recover [flags] DATA_DIR|REPORT...";

/** The result of inspecting one operand. */
interface InspectedOperand {
  readonly report: InspectionReport;
  /** Undefined for a report from another machine. */
  readonly directory: string | undefined;
  /** The location for display. A path alone is ambiguous: most machines use the same one. */
  readonly place: string;
}

/** Runs the command. @returns the exit status. */
export async function recover(argv: readonly string[]): Promise<number> {
  const parsed = parseFlags(RECOVER_FLAGS, { argv });
  if (parsed.kind === "help") return print(Deno.stdout, help(), 0);
  if (parsed.kind === "wrong") return usageError(parsed.message, USAGE);
  const { values, operands } = parsed;
  if (operands.length === 0) return usageError("No data directory given", USAGE);
  const listed = values["write-peers"];
  const accepted = values["accept-data-loss"];
  if (parsed.given.has("write-peers") && listed.length === 0) {
    return usageError("-write-peers requires at least one node", USAGE);
  }
  const trusted = values.trust;
  if (trusted !== "" && listed.length > 0) {
    return usageError("-trust and -write-peers cannot be combined", USAGE);
  }
  if (values["cut-log"]) {
    const [directory, excess] = operands;
    if (directory === undefined || excess !== undefined || trusted !== "" || listed.length > 0) {
      return usageError(
        "-cut-log takes one data directory and cannot be combined with -trust or -write-peers",
        USAGE,
      );
    }
    return await runReportingErrors(() => cutLog(directory, { ...values, accepted }));
  }
  if (accepted !== "" && listed.length === 0 && trusted === "") {
    return usageError("-accept-data-loss requires -write-peers, -trust or -cut-log", USAGE);
  }
  return await runReportingErrors(async () => {
    const inspected: InspectedOperand[] = [];
    for (const operand of operands) inspected.push(await inspectOperand(operand, values));
    if (trusted !== "" || listed.length > 0) {
      for (const { directory } of inspected) await assertSameUser(directory);
    }
    const reports = inspected.map(({ report }) => report);
    const text = values.json
      ? reports.map((report) => `${JSON.stringify(report)}\n`).join("")
      : overview(inspected.map(({ report, place }) => ({ ...report, directory: place })));
    print(Deno.stdout, text, 0);
    if (trusted !== "") return await trust(inspected, { name: trusted, accepted });
    if (listed.length === 0) return planRecovery(reports).kind === "impossible" ? 1 : 0;
    const outcome = peersFor(reports, { listed, accepted });
    if (outcome.kind === "refused") {
      return print(Deno.stderr, `fatal: Cannot recover: ${outcome.reason}\n`, 1);
    }
    return await writePeers(inspected, { peers: outcome.peers, isQuiet: values.json });
  });
}

async function cutLog(
  directory: string,
  { accepted, ...values }: Parameters<typeof inspectDirectory>[1] & { readonly accepted: string },
): Promise<number> {
  await assertSameUser(directory);
  const { signal } = new AbortController();
  const sqlite = await prepareLibrary({ path: values["sqlite-lib"], signal });
  if (sqlite === undefined) throw new FatalError(1, "Cannot recover: stopped");
  const { kind, text } = await repairLog({
    directory,
    library: sqlite.library,
    sqliteLibrary: values["sqlite-lib"] || undefined,
    ramDirectory: values["ram-dir"],
    clock: new DenoClock(),
    accepted,
    onLongStep: (long) => void print(Deno.stderr, `${directory}: ${long}\n`, 0),
  });
  return kind === "repaired"
    ? print(Deno.stdout, `${text}\n`, 0)
    : print(Deno.stderr, `fatal: Cannot recover ${directory}: ${text}\n`, 1);
}

async function inspectOperand(
  operand: string,
  values: Parameters<typeof inspectDirectory>[1],
): Promise<InspectedOperand> {
  const info = await statIfExists(operand);
  if (info?.isFile !== true) {
    return { report: await inspectDirectory(operand, values), directory: operand, place: operand };
  }
  const report = parseReport(await Deno.readTextFile(operand));
  if (report === undefined) {
    throw new InspectionError(66, `Cannot use ${operand}: not a report from dust check --json`);
  }
  const place = `${report.directory} on the machine of ${operand}`;
  return { report, directory: undefined, place };
}

/** Marks the chosen node's database as healthy, effective at its next start. */
async function trust(
  inspected: readonly InspectedOperand[],
  request: { readonly name: string; readonly accepted: string },
): Promise<number> {
  const reason = reasonAgainstTrust(inspected.map(({ report }) => report), request);
  if (reason !== undefined) return print(Deno.stderr, `fatal: Cannot recover: ${reason}\n`, 1);
  const { name } = request;
  const chosen = inspected.find(({ report }) => nameOf(report) === name);
  if (chosen?.directory === undefined || chosen.report.log === null) {
    const text =
      `fatal: Cannot recover: ${name} is on another machine; run this command there, with ` +
      "the reports of the other nodes\n";
    return print(Deno.stderr, text, 1);
  }
  const { log } = chosen.report;
  await trustState({ dataDirectory: chosen.directory, ...log });
  const text =
    `${name} keeps its database. Start all nodes: the others will be re-seeded from it.\n`;
  return print(Deno.stdout, text, 0);
}

async function writePeers(
  inspected: readonly InspectedOperand[],
  { peers, isQuiet }: { readonly peers: readonly PeerEntry[]; readonly isQuiet: boolean },
): Promise<number> {
  const say = (text: string): void => {
    print(isQuiet ? Deno.stderr : Deno.stdout, `${text}\n`, 0);
  };
  const text = `${JSON.stringify(peers)}\n`;
  const missing: string[] = [];
  say("");
  for (const { id } of peers) {
    const directory = inspected.find(({ report }) => nameOf(report) === id)?.directory;
    if (directory === undefined) missing.push(id);
    else say(`written: ${await writePeersFile(directory, text)}`);
  }
  if (missing.length > 0) {
    say(
      `On ${
        missing.join(", ")
      } write this to raft/peers.json in the data directory: ${text.trim()}`,
    );
  }
  say(
    "Now start all listed nodes. Do not start any other node of the old cluster on its old data: a majority of them would " +
      "revive the old cluster and accept writes that the new one never receives.",
  );
  return 0;
}

function help(): string {
  return `${USAGE}

Recovers a cluster that has permanently lost its quorum. Shows the log position of each surviving
node, which one has the newest log, and what recovering without the other nodes would lose. Pass the
data directories of all surviving nodes. For a node on another machine, pass a file with the output
of dust check --json from that machine.

If every node is quarantined, the cluster has no healthy replica and serves no requests. --trust
selects the node whose database is kept.

If the log of a single-node cluster is damaged, --cut-log keeps the entries before the damage, or
the database if that is further ahead. It prints the last entry that would be kept, and changes
nothing until the loss is confirmed with --accept-data-loss.

${formatFlags(RECOVER_FLAGS)}`;
}
