/**
 * The advice in a `dust check` report. In a cluster the other members have every acknowledged
 * write, so a damaged member is replaced, never repaired. A single node has the only copy, so the
 * advice never removes anything before the data is safe. Damage to a named database does not stop a node.
 */
import { shellWord } from "../../base/messages/shell_word.ts";
import { canStart, damagedDatabases, type InspectionReport } from "./inspection_report.ts";

/** The steps to take, in order. Empty if the node is intact. */
export function adviceFor(report: Omit<InspectionReport, "advice">): readonly string[] {
  if (report.verdict === "whole") return [];
  const damages = report.parts.filter(({ status }) => status === "damaged");
  if (report.verdict === "damaged" && damages.every(({ isIndexOnly }) => isIndexOnly)) {
    return reindexAdvice(report);
  }
  if (canStart(report)) return healingAdvice(report);
  const { directory, state } = report;
  const keep = `Move ${directory} aside, and delete it once the node is healthy again.`;
  const never = report.verdict === "amnesic"
    ? ["Durable data is missing: the node must not run under its old identity, and will not start."]
    : [];
  const voters = state?.members.filter(({ isVoter }) => isVoter).length;
  const joinAgain =
    "Start the node with an empty directory, its old name and -join: the other members have all the data.";
  const alone =
    "This is the only copy: do not modify it; restore a backup of the whole directory, or " +
    "recover the damaged file from the disk.";
  const isLogDamaged = report.parts.some(({ part, status }) =>
    part === "log" && status === "damaged"
  );
  const cut = isLogDamaged
    ? [
      `To continue with the database and the log entries before the damage: dust recover --cut-log ${
        shellWord(directory)
      }`,
    ]
    : [];
  const majority =
    "If a majority of the members is damaged or lost, run dust recover with all their directories.";
  if (voters === undefined) {
    return [
      ...never,
      keep,
      `In a cluster: ${joinAgain}`,
      majority,
      `On a single node: ${alone}`,
      ...cut,
    ];
  }
  return voters > 1 ? [...never, keep, joinAgain, majority] : [...never, alone, ...cut];
}

function reindexAdvice(report: Omit<InspectionReport, "advice">): readonly string[] {
  const commands = report.parts.filter(({ isIndexOnly }) => isIndexOnly).map(({ database }) =>
    `dust shell ${database === undefined ? "" : `--db ${shellWord(database)} `}REINDEX`
  );
  const compare = report.state?.members.length === 1 ? [] : [
    "Check another member too. If it is intact, this node's disk is at fault: " +
    "start this node with an empty directory, its old name and -join instead.",
  ];
  return [
    "All tables can be read, but an index does not match its table.",
    `Start the node as it is, and rebuild the indexes from the rows: ${commands.join("; ")}`,
    ...compare,
  ];
}

function healingAdvice(report: Omit<InspectionReport, "advice">): readonly string[] {
  const start = `Start the node as it is: only ${
    damagedDatabases(report).join(", ")
  } is affected, and the other databases work.`;
  const restore =
    "restore it with dust restore --db NAME BACKUP, or drop it with dust db drop NAME.";
  return report.state?.members.length === 1
    ? [start, `No other node has a copy of a damaged database: ${restore}`]
    : [
      start,
      `The node fetches a damaged database from another member. If none has a good copy, ${restore}`,
    ];
}
