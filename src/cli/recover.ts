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
import { HealthFile } from "../node/integrity/health_file.ts";
import { DenoClock } from "../os/deno_clock.ts";
import { DenoFileSystem } from "../os/files/deno_file_system.ts";
import { joinPath } from "../os/files/file_system.ts";
import { replaceSmallFile } from "../os/files/small_file.ts";
import { prepareLibrary } from "../sqlite/loader.ts";
import { removeCopyChecksum } from "../state_machine/storage/copy_checksum.ts";
import { look, LOOK_FLAGS, orRefused, refuseUsage } from "./check.ts";
import { InspectionRefusal } from "../server/recovery/inspection.ts";
import { adviceFor } from "../server/recovery/inspection_advice.ts";
import {
  nameOf,
  type NodeReport,
  parseReport,
  titleOf,
} from "../server/recovery/inspection_report.ts";
import { repairLog } from "../server/recovery/log_repair.ts";
import { print } from "./print.ts";
import {
  acceptanceOf,
  isUsable,
  lastResorts,
  type PeerLine,
  peersFor,
  planRecovery,
  reasonAgainstTrust,
  type RecoveryPlan,
  stateWord,
  wordsOfTrust,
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

/** What root writes the node could not open. @throws {InspectionRefusal} (77) when the node has another user. */
async function assertOwn(directory: string | undefined): Promise<void> {
  if (directory === undefined) return;
  // The directory itself may have been made for the node; this the node has made.
  const uid = (await factsOf(joinPath(directory, "log")))?.uid ?? null;
  if (uid === null || uid === Deno.uid()) return;
  throw new InspectionRefusal(
    77,
    `Cannot recover ${directory}: the node could not read what this user writes; run as the node's: sudo -u '#${uid}' dust recover ...`,
  );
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

/** @returns undefined where there is nothing. */
async function factsOf(path: string): Promise<Deno.FileInfo | undefined> {
  try {
    return await Deno.stat(path);
  } catch (error) {
    const { NotADirectory, NotFound } = Deno.errors;
    if (error instanceof NotFound || error instanceof NotADirectory) return undefined;
    throw error;
  }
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

async function trustState(
  { dataDirectory, generation, lastIndex }: {
    readonly dataDirectory: string;
    readonly generation: number;
    readonly lastIndex: number;
  },
): Promise<void> {
  const fileSystem = new DenoFileSystem();
  const lock = await fileSystem.lockDirectory(dataDirectory);
  try {
    removeCopyChecksum({ dataDirectory, generation });
    const directory = joinPath(dataDirectory, "state");
    const health = await HealthFile.open({ fileSystem, directory });
    // Verdicts in the log, which the next start reads again, are about the state that was not trusted.
    await health.save({ cleanIndex: lastIndex, quarantine: undefined });
  } finally {
    lock.release();
  }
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

/** Durable when it resolves. @returns its path. */
async function writePeersFile(directory: string, text: string): Promise<string> {
  const fileSystem = new DenoFileSystem();
  const lock = await fileSystem.lockDirectory(directory);
  try {
    const folder = joinPath(directory, "raft");
    await fileSystem.makeDirectory(folder);
    const path = joinPath(folder, "peers.json");
    await replaceSmallFile(fileSystem, { path, text });
    return path;
  } finally {
    lock.release();
  }
}

/** The nodes as a table, and what can be done. */
function overview(reports: readonly NodeReport[]): string {
  const rows = [
    [
      "node",
      "state",
      "term",
      "last",
      "committed",
      "applied",
      "cluster",
      "incarnation",
      "directory",
    ],
    ...reports.map((report) => {
      const { log, state, directory } = report;
      const last = log === null ? "?" : `${log.lastIndex} (term ${log.lastTerm})`;
      return [
        nameOf(report) ?? "?",
        stateWord(report),
        `${log?.term ?? "?"}`,
        last,
        `${log?.commitIndex ?? "?"}`,
        `${state?.appliedIndex ?? "?"}`,
        (log?.cluster ?? state?.cluster ?? "?").slice(0, 8),
        (log?.incarnation ?? "?").slice(0, 8),
        directory,
      ];
    }),
  ];
  const widths =
    rows[0]?.map((_, column) => Math.max(...rows.map((row) => row[column]?.length ?? 0))) ?? [];
  const table = rows.map((row) =>
    row.map((cell, column) => cell.padEnd(widths[column] ?? 0)).join("  ").trimEnd()
  );
  const plan = planRecovery(reports);
  const hasOthers = plan.kind !== "impossible";
  const damaged = reports.filter((report) => !isUsable(report)).flatMap((report) =>
    wordsFor(report, { hasOthers })
  );
  // Of one directory nobody can say here whether there are others that have its data.
  const advice = reports.length === 1 ? reports.flatMap(adviceFor) : [];
  const words = advice.length > 0 ? advice.map((sentence) => `  ${sentence}`) : planWords(plan);
  const resorts = lastResorts(reports).flatMap((report) => trustWords(reports, report));
  return `${[...table, "", ...damaged, ...words, ...resorts].join("\n")}\n`;
}

/** What is wrong with a node that cannot take part, and what becomes of it where others go on. */
function wordsFor(
  report: NodeReport,
  { hasOthers }: { readonly hasOthers: boolean },
): readonly string[] {
  const title = titleOf(report);
  const word = stateWord(report);
  if (word === "removed") return [`${title} was removed from its cluster and has no say.`];
  if (word === "quarantined") {
    return [
      `${title} is in quarantine: its state is wrong, and no cluster begins with it.`,
    ];
  }
  const damage = report.parts.find(({ status }) => status === "damaged");
  const reason = damage === undefined ? "" : `: ${damage.file ?? damage.part}: ${damage.text}`;
  const first = `${title} is ${report.verdict}${reason}.`;
  if (!hasOthers) return [first];
  const never = report.verdict === "amnesic" ? "It must never vote again as who it was. " : "";
  return [
    first,
    `  ${never}Move ${report.directory} aside; once the others run, start it empty, with -join.`,
  ];
}

function trustWords(reports: readonly NodeReport[], report: NodeReport): readonly string[] {
  const words = wordsOfTrust(reports, report);
  return [
    `To have ${titleOf(report)} go on with its state as it is, and the others take that:`,
    `  dust recover --trust ${titleOf(report)} --accept-data-loss="${words}" DATA_DIR...`,
  ];
}

function planWords(plan: RecoveryPlan): readonly string[] {
  if (plan.kind === "impossible") return [`No recovery with these: ${plan.reason}.`];
  const newest = titleOf(plan.newest);
  const first = `The newest log is that of ${newest}: entry ${plan.newest.log?.lastIndex ?? 0}.`;
  if (plan.kind === "not_needed") {
    return [
      first,
      "A majority of the voters is here: start the nodes. Nothing needs to be recovered.",
    ];
  }
  const words = acceptanceOf(plan, undefined);
  const loss = words === undefined
    ? ["Fewer than a majority are missing: it has all that was acknowledged."]
    : [
      `A majority of the voters cannot be read (${plan.missing.join(", ")}), so writes that were`,
      `acknowledged behind that entry may be lost. If one of them can be brought back, do that first.`,
    ];
  const flag = words === undefined ? "" : ` --accept-data-loss="${words}"`;
  return [first, ...loss, `To go on: dust recover --write-peers ADDR,...${flag} DATA_DIR...`];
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
