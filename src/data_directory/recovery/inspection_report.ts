/**
 * The result of inspecting a stopped node's data directory. `dust check --json` prints it as one
 * JSON object (format 1), and `dust recover` reads it for nodes on other machines. A null stands
 * for something that could not be read.
 */
import { unlessInvalidJson } from "../../base/formats/json_syntax.ts";
import type { ReportedMember } from "../members_in_log.ts";

/** A `note` is informational and requires no action. */
export type PartStatus = "ok" | "note" | "damaged";

/** One line of the report. */
export interface PartReport {
  readonly part: string;
  readonly status: PartStatus;
  readonly text: string;
  /** The damaged file. */
  readonly file: string | null;
  /** The byte offset of the damage; null if unknown. */
  readonly offset: number | null;
  /** Set if the damage is confined to one named database: its name, or else that of its file. */
  readonly database?: string;
  /** Set if the file is sound, except for indexes that do not match their tables. */
  readonly isIndexOnly?: true;
}

export interface ReportedLog {
  readonly cluster: string;
  readonly incarnation: string;
  readonly nodeId: number;
  /** The newest term that the node knows of. */
  readonly term: number;
  /** The last entry. */
  readonly lastTerm: number;
  readonly lastIndex: number;
  readonly firstIndex: number;
  readonly commitIndex: number;
  readonly generation: number;
}

export interface ReportedState {
  readonly cluster: string;
  readonly appliedIndex: number;
  readonly members: readonly ReportedMember[];
  /** The voter sets that each need a majority. There are several during a membership change. */
  readonly voters: readonly (readonly number[])[];
}

export interface InspectionReport {
  readonly format: typeof REPORT_FORMAT;
  readonly directory: string;
  /** `amnesic`: durable data is missing (lost log, D5), so this identity must never vote again. */
  readonly verdict: "whole" | "damaged" | "amnesic";
  readonly isRemoved: boolean;
  /** In quarantine (V2): the database is wrong and will be re-seeded. The log is still valid. */
  readonly isQuarantined: boolean;
  /** Whether the log and the database are fully readable and match, even if the data is wrong. */
  readonly isLegible: boolean;
  readonly log: ReportedLog | null;
  readonly state: ReportedState | null;
  readonly parts: readonly PartReport[];
  /** The steps to take, one sentence each. Empty if the node is intact. */
  readonly advice: readonly string[];
}

/** The format version that is written, and the only one that is accepted. */
export const REPORT_FORMAT = 1;

/** The named databases whose files are damaged or missing. */
export function damagedDatabases({ parts }: Pick<InspectionReport, "parts">): readonly string[] {
  return [...new Set(parts.flatMap(({ database }) => database ?? []))];
}

/** Whether the node's data lets it start, if need be without some named databases (healing, V3). */
export function canStart({ verdict, parts }: Pick<InspectionReport, "verdict" | "parts">): boolean {
  if (verdict !== "damaged") return verdict === "whole";
  const damages = parts.filter(({ part, status }) => status === "damaged" && part !== "recovery");
  return damages.length > 0 && damages.every(({ database }) => database !== undefined);
}

/** The node's name, if its data reveals it. */
export function nameOf(
  { log, state }: Pick<InspectionReport, "log" | "state">,
): string | undefined {
  return state?.members.find(({ nodeId }) => nodeId === log?.nodeId)?.name;
}

/** How messages refer to the node: by name, or else by directory. */
export function titleOf(report: InspectionReport): string {
  return nameOf(report) ?? report.directory;
}

/** @returns undefined if `text` is not a JSON report of this format. */
export function parseReport(text: string): InspectionReport | undefined {
  const value: unknown = unlessInvalidJson(text);
  if (!isObject(value) || value["format"] !== REPORT_FORMAT) return undefined;
  const { directory, verdict, log, state, parts } = value;
  const isReport = typeof directory === "string" && typeof verdict === "string" &&
    Array.isArray(parts) && (log === null || hasNumbers(log)) &&
    (state === null ||
      isObject(state) && Array.isArray(state["members"]) && Array.isArray(state["voters"]));
  return isReport ? value as unknown as InspectionReport : undefined;
}

function hasNumbers(log: unknown): boolean {
  const names = ["nodeId", "term", "lastTerm", "lastIndex", "firstIndex", "commitIndex"];
  return isObject(log) && typeof log["cluster"] === "string" &&
    names.every((name) => typeof log[name] === "number");
}

function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

/** The human-readable report: one line per part, followed by the advice. */
export function reportText(report: InspectionReport): string {
  const lines = report.parts.map(({ part, status, text, file, offset }) => {
    const place = file === null ? "" : `${file}${offset === null ? "" : ` at offset ${offset}`}: `;
    return `${status.padEnd(8)} ${part.padEnd(9)} ${place}${text}`;
  });
  if (report.advice.length > 0) lines.push("", "What to do:");
  for (const sentence of report.advice) lines.push(`  ${sentence}`);
  return `${lines.join("\n")}\n`;
}
