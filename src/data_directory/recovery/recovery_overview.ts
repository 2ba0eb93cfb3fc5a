/**
 * The text that `dust recover` prints: a table of the surviving nodes and the recovery options.
 */
import { alignColumns } from "../../base/messages/align_columns.ts";
import { adviceFor } from "./inspection_advice.ts";
import {
  canStart,
  damagedDatabases,
  type InspectionReport,
  nameOf,
  titleOf,
} from "./inspection_report.ts";
import {
  conditionOf,
  isUsable,
  lossConfirmationPhrase,
  planRecovery,
  type RecoveryPlan,
  trustCandidates,
  trustConfirmationPhrase,
} from "./recovery_plan.ts";

export function overview(reports: readonly InspectionReport[]): string {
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
        conditionOf(report),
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
  const table = alignColumns(rows);
  const plan = planRecovery(reports);
  const hasOthers = plan.kind !== "impossible";
  const damaged = reports.filter((report) => !isUsable(report)).flatMap((report) =>
    unusableNodeLines(report, { hasOthers })
  );
  // With a single directory it is unknown whether other nodes have its data: give general advice.
  const advice = reports.length === 1
    ? reports.filter((each) => !canStart(each)).flatMap(adviceFor)
    : [];
  const partial = reports.filter(canStart).flatMap((report) => databaseLines(report, plan));
  const phrase = advice.length > 0 ? advice.map((sentence) => `  ${sentence}`) : planLines(plan);
  const resorts = trustCandidates(reports).flatMap((report) => trustLines(reports, report));
  return `${[...table, "", ...damaged, ...partial, ...phrase, ...resorts].join("\n")}\n`;
}

/** Explains what becomes of a node's damaged named databases. */
function databaseLines(report: InspectionReport, plan: RecoveryPlan): readonly string[] {
  const [title, names] = [titleOf(report), damagedDatabases(report).join(", ")];
  if (names === "") return [];
  const first = `${title} has no good copy of: ${names}.`;
  if (plan.kind === "not_needed") {
    return [
      first,
      ...adviceFor(report).map((sentence) => `  ${sentence}`),
    ];
  }
  if (plan.kind === "impossible" || plan.newest !== report) return [first];
  const files = new Set(
    report.parts.flatMap(({ database, file }) => database === undefined ? [] : `    ${file}`),
  );
  return [
    first,
    `  The new cluster gets only the files of ${title}. If another node has a good copy, first replace each file below and`,
    "  its -wal file with that node's, and run this command again. Otherwise restore or drop the database afterward.",
    ...files,
  ];
}

/** Explains why a node cannot take part, and what to do with it if others can recover. */
function unusableNodeLines(
  report: InspectionReport,
  { hasOthers }: { readonly hasOthers: boolean },
): readonly string[] {
  const title = titleOf(report);
  const word = conditionOf(report);
  if (word === "removed") return [`${title} was removed from its cluster and does not count.`];
  if (word === "quarantined") {
    return [
      `${title} is in quarantine: its database is wrong or has missed a load, and cannot be used for a new cluster.`,
    ];
  }
  const damage = report.parts.find(({ status }) => status === "damaged");
  const reason = damage === undefined ? "" : `: ${damage.file ?? damage.part}: ${damage.text}`;
  const first = `${title} is ${report.verdict}${reason}.`;
  if (!hasOthers) return [first];
  const never = report.verdict === "amnesic"
    ? "It must never vote again under its old identity. "
    : "";
  return [
    first,
    `  ${never}Move ${report.directory} aside; once the other nodes are running, start it with an empty directory and -join.`,
  ];
}

function trustLines(
  reports: readonly InspectionReport[],
  report: InspectionReport,
): readonly string[] {
  const phrase = trustConfirmationPhrase(reports, report);
  return [
    `To keep the database of ${titleOf(report)} as it is and re-seed the other nodes from it:`,
    `  dust recover --trust ${titleOf(report)} --accept-data-loss="${phrase}" DATA_DIR...`,
  ];
}

function planLines(plan: RecoveryPlan): readonly string[] {
  if (plan.kind === "impossible") return [`Cannot recover with these nodes: ${plan.reason}.`];
  const newest = titleOf(plan.newest);
  const first = `The newest log is on ${newest}: it ends at entry ${
    plan.newest.log?.lastIndex ?? 0
  }.`;
  if (plan.kind === "not_needed") {
    return [
      first,
      "A majority of the voters survives: start the nodes. No recovery is needed.",
    ];
  }
  const phrase = lossConfirmationPhrase(plan, undefined);
  const loss = !plan.isLossy
    ? ["Fewer than a majority are missing, so that log has every acknowledged write."]
    : [
      `A majority of the voters cannot be read (${plan.missing.join(", ")}), so writes that were`,
      `acknowledged after that entry may be lost. If one of them can be brought back, do that first.`,
    ];
  const flag = phrase === undefined ? "" : ` --accept-data-loss="${phrase}"`;
  return [first, ...loss, `To recover: dust recover --write-peers ADDR,...${flag} DATA_DIR...`];
}
