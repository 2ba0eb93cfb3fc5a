/** What the commands that read a history share: opening it, moments, errors and confirmation. */
import { IdentityError } from "../../services/backup/encryption.ts";
import { assertDefined, AssertionError } from "../../base/errors/assert.ts";
import { FatalError } from "../../base/errors/errors.ts";
import { type CommandTarget, suggestedCommand } from "../../base/messages/suggested_command.ts";
import { ClientError } from "../../tools/client/client_error.ts";
import type { NodeClient } from "../../tools/client/node_client.ts";
import { momentText, parseMoment } from "../../services/history/moment.ts";
import { WrongIndexError } from "../../services/history/restore_plan.ts";
import { DenoClock } from "../../base/os/deno_clock.ts";
import type { WriteFilter } from "../../data_directory/recovery/write_listing.ts";
import {
  type ListedHistory,
  listHistory,
  readHistorySettings,
} from "../../server/services/history_location.ts";
import { escapeControls } from "../../base/telemetry/log_text.ts";
import { Logger } from "../../base/telemetry/logger.ts";
import { readIdentities } from "../client/restored_file.ts";
import { print } from "../print.ts";

/** Stands in messages where a node names its flag. */
const OWNER = "the history";

export const TOOLS = {
  clock: new DenoClock(),
  logger: new Logger({
    ...{ level: "WARN", format: "text", component: "history", wallClockMs: Date.now } as const,
    sink: (line) => print(Deno.stderr, line),
  }),
} as const;

/** @param identity the value of `--identity`. @throws {Error} */
export async function openSource(source: string, identity: string): Promise<ListedHistory> {
  const settings = await readHistorySettings(source, { ...TOOLS, flag: OWNER }).catch((cause) => {
    if (!(cause instanceof FatalError)) throw cause;
    // An error of the settings names their source itself.
    throw new ClientError(escapeControls(cause.message), { cause });
  });
  const identities = readIdentities(identity || (settings.identityPath ?? ""));
  const { signal } = new AbortController();
  return await listHistory(settings.storage, { ...TOOLS, identities, signal });
}

/** The time of a valid moment flag. Says which zone it assumes. */
export function timeOf(text: string, nowMs: number): number {
  const { timeMs, lacksZone } = assertDefined(parseMoment(text, nowMs), "timeOf: invalid moment");
  if (lacksZone) {
    print(Deno.stderr, `${text} has no time zone, so UTC is assumed: ${momentText(timeMs)}\n`);
  }
  return timeMs;
}

/** @throws {ClientError} */
export function filterOf(
  { grep, since, until }: Readonly<Record<"grep" | "since" | "until", string>>,
): WriteFilter {
  const nowMs = Date.now();
  const sinceMs = since === "" ? -Infinity : timeOf(since, nowMs);
  // The table shows whole seconds, so a time copied from it includes that second.
  const secondMs = /:\d\d:\d\d(?![.,\d])/.test(until) ? 999 : 0;
  const untilMs = until === "" ? Infinity : timeOf(until, nowMs) + secondMs;
  if (sinceMs > untilMs) throw new ClientError("--since is later than --until");
  return { wanted: grep.toLowerCase(), sinceMs, untilMs, nowMs };
}

type HistoryTarget = CommandTarget & Required<Pick<CommandTarget, "history">>;

export function historyTarget(
  { client, values }: { readonly client: NodeClient; readonly values: HistoryTarget["history"] },
): HistoryTarget {
  return { ...client.target, history: values };
}

/** Turns an expected failure of reading a history into a `ClientError`. */
export function historyError(target: HistoryTarget, error: unknown): unknown {
  const isBug = !(error instanceof Error) || error instanceof AssertionError;
  if (isBug || error instanceof ClientError) return error;
  const hint = error instanceof IdentityError
    ? "; pass the secret key with --identity KEY_FILE"
    : error instanceof WrongIndexError
    ? `; list its writes with: ${suggestedCommand("history", target)}`
    : "";
  const message = `${target.history.from}: ${error.message}${hint}`;
  return new ClientError(escapeControls(message), { cause: error });
}

/** Unlike `confirm`, this lets Ctrl-C end the process. */
export async function confirms(question: string): Promise<boolean> {
  print(Deno.stderr, `${question} [y/N] `);
  const answer = new Uint8Array(64);
  const count = await Deno.stdin.read(answer) ?? 0;
  return /^y(es)?$/i.test(new TextDecoder().decode(answer.subarray(0, count)).trim());
}

export const CHECKED = "The results of the replay match the cluster's hashes.";

export const UNCHECKED =
  "Warning: the history ends before a hash of the cluster that covers the last writes.";
