/** `dust history SOURCE`: lists the ranges that can be restored, and the writes. */
import { IdentityError } from "../../backup/encryption.ts";
import { TransientStorageError } from "../../backup/storage.ts";
import { DEFAULT_NAME } from "../../base/named_database.ts";
import { formatFlags } from "../../config/flag_help.ts";
import { type FlagValues, parseFlags } from "../../config/flag_parser.ts";
import { type ClusterHistory, gapReason } from "../../history/cluster_history.ts";
import type { HistoryStore } from "../../history/history_store.ts";
import { momentText } from "../../history/moment.ts";
import { findCluster, planRestore } from "../../history/restore_plan.ts";
import { assertChained } from "../../history/segment.ts";
import { ClientError } from "../../client/client_error.ts";
import { IDENTITY_FLAGS } from "../client/restored_file.ts";
import { print } from "../print.ts";
import { historyError, openSource, timeOf } from "./history_access.ts";
import { HISTORY_FLAGS } from "./history_flags.ts";
import { LastPage } from "./last_page.ts";
import {
  type ListedWrite,
  listedWrite,
  statementTexts,
  writeJson,
} from "../../history/listed_write.ts";
import { CONNECTION_FLAGS } from "../../client/connection_options.ts";
import { CopyCheck } from "./copy_check.ts";
import { DatabaseEntries } from "../../recovery/database_entries.ts";
import { checkReplay } from "./replay_check.ts";

const FLAGS = {
  ...HISTORY_FLAGS,
  ...IDENTITY_FLAGS,
  db: { ...CONNECTION_FLAGS.db, group: HISTORY_FLAGS.cluster.group },
} as const;

const USAGE = "Usage: dust history SOURCE [options]";

const HELP =
  `Lists the ranges that dust restore --from can restore, and the writes in log order. SOURCE is the
directory, URL or settings file that the nodes have as --history. No node is needed. A write is
listed as it was submitted, even if it then failed. Without --grep, --since and --until, it also
reads the copies of all databases. Only --replay shows that their writes can be replayed.

Exit status: 0 success, 1 a part is missing or unreadable, nothing can be restored, or the replay
fails, 2 usage error.`;

const NOT_REPLAYED =
  "This checks only the files. To check the results of the writes too, add --replay.\n\n";

const INDEX_WIDTH_MIN = 7;

interface Listing {
  readonly store: HistoryStore;
  readonly histories: readonly ClusterHistory[];
  /** By cluster id. Empty if only some writes are listed. */
  readonly checks: ReadonlyMap<string, CopyCheck>;
  readonly database: string;
  /** In lower case. */
  readonly wanted: string;
  readonly sinceMs: number;
  readonly untilMs: number;
  /** Reports a file that cannot be read. The others are still listed. */
  readonly onDamage: (error: unknown) => void;
}

/** Runs the command. @returns the exit status. */
export async function history(argv: readonly string[]): Promise<number> {
  const refuse = (message: string): number =>
    print(Deno.stderr, `${message}\n${USAGE}; see dust history --help\n`, 2);
  const input = { argv, environment: {}, environmentPrefix: undefined, isInterleaved: true };
  const parsed = parseFlags(FLAGS, input);
  if (parsed.kind === "help") {
    return print(Deno.stdout, `${USAGE}\n\n${HELP}\n\n${formatFlags(FLAGS)}`);
  }
  if (parsed.kind === "wrong") return refuse(parsed.message);
  const [source = "", excess] = parsed.operands;
  if (source === "") return refuse("No history given");
  if (excess !== undefined) return refuse(`Unexpected argument: ${excess}`);
  let status = 0;
  const report = (error: unknown): void => {
    const shown = historyError({ history: { from: source } }, error);
    if (!(shown instanceof ClientError)) throw shown;
    status = print(Deno.stderr, `dust history: ${shown.message}\n`, 1);
  };
  await list(source, parsed.values, report).catch(report);
  return status;
}

async function list(
  source: string,
  values: FlagValues<typeof FLAGS>,
  report: Listing["onDamage"],
): Promise<void> {
  const { grep, since, until, json, all: isAll, cluster, identity, db, replay } = values;
  const sinceMs = since === "" ? -Infinity : timeOf(since, Date.now());
  // The table shows whole seconds, so a time copied from it includes that second.
  const secondMs = /:\d\d:\d\d(?![.,\d])/.test(until) ? 999 : 0;
  const untilMs = until === "" ? Infinity : timeOf(until, Date.now()) + secondMs;
  if (sinceMs > untilMs) throw new ClientError("--since is later than --until");
  const { store, histories: all } = await openSource(source, identity);
  const chosen = cluster === "" ? all : [findCluster(all, cluster)];
  // After a change of recipients a key opens only some files. Only the last of the others is named.
  let keyError: IdentityError | undefined;
  const onDamage = (error: unknown): void => {
    if (error instanceof TransientStorageError) throw error;
    if (error instanceof IdentityError) keyError = error;
    else report(error);
  };
  const isWhole = grep + since + until === "";
  const checks = new Map(
    (isWhole ? chosen : []).map((
      each,
    ) => [each.clusterId, new CopyCheck(each, { store, onDamage })]),
  );
  const histories: ClusterHistory[] = [];
  for (const each of chosen) {
    histories.push(await checks.get(each.clusterId)?.readBases() ?? each);
  }
  const listing = {
    store,
    histories,
    checks,
    database: db || DEFAULT_NAME,
    wanted: grep.toLowerCase(),
    sinceMs,
    untilMs,
    onDamage,
  };
  if (isWhole && !json) {
    print(Deno.stdout, histories.map(rangesText).join("") + (replay ? "" : NOT_REPLAYED));
  }
  await (json
    ? printJson(listing)
    : printTable(listing, { isPaged: !isAll && Deno.stdout.isTerminal() }));
  for (const check of checks.values()) check.finish();
  if (keyError !== undefined) throw keyError;
  const newest = histories.at(-1);
  if (newest?.ranges.length === 0) {
    throw new Error(
      `nothing can be restored: cluster ${newest.clusterId} has no readable base copy`,
    );
  }
  if (!replay) return;
  const plan = planRestore(all, { target: { kind: "latest" }, cluster });
  await checkReplay({ store, plan, extensionPaths: values["extensions-path"] }, report);
}

function rangesText(history: ClusterHistory): string {
  const lines = history.ranges.flatMap((range) => {
    const { first, last, startMs, endMs } = range;
    const gap = gapReason(history, range);
    return [
      `  --at ${momentText(startMs)} to ${momentText(endMs)}, --before ${first + 1} to ${last + 1}`,
      ...gap === undefined ? [] : [`  gap: ${gap}`],
    ];
  });
  const text = lines.join("\n") || "  nothing, because it has no base copy";
  return `Cluster ${history.clusterId} can be restored:\n${text}\n\n`;
}

async function printTable(
  listing: Listing,
  { isPaged }: { readonly isPaged: boolean },
): Promise<void> {
  const { histories, wanted } = listing;
  const last = Math.max(...histories.map(({ segments }) => segments.at(-1)?.last ?? 0));
  const width = Math.max(INDEX_WIDTH_MIN, String(last).length);
  const row = (index: string, time: string, sql: string): string =>
    `${index.padStart(width)}  ${time.padEnd(20)}  ${sql}\n`;
  for (const history of histories) {
    if (histories.length > 1) print(Deno.stdout, `Cluster ${history.clusterId}\n`);
    print(Deno.stdout, row("INDEX", "TIME", "SQL"));
    const page = isPaged ? new LastPage() : undefined;
    for await (const writes of writesOf(history, listing)) {
      const rows = writes.flatMap((write) =>
        statementTexts(write, wanted).map((sql) =>
          row(String(write.index), momentText(write.timeMs).replace(/\.\d+/, ""), sql)
        )
      );
      if (page === undefined) print(Deno.stdout, rows.join(""));
      else page.add(rows);
    }
    if (page !== undefined) print(Deno.stdout, page.text());
  }
}

/** One document, with one write per line. */
async function printJson(listing: Listing): Promise<void> {
  const { histories, wanted } = listing;
  const ranges = histories.flatMap((history) =>
    history.ranges.map((range) => ({
      ...{ cluster: history.clusterId, first_index: range.first, last_index: range.last },
      ...{ start_time: momentText(range.startMs), end_time: momentText(range.endMs) },
      gap: gapReason(history, range),
    }))
  );
  print(Deno.stdout, `{"ranges":${JSON.stringify(ranges)},"writes":[`);
  let separator = "\n";
  for (const history of histories) {
    for await (const writes of writesOf(history, listing)) {
      const lines = writes.filter((write) =>
        wanted === "" || statementTexts(write, wanted).length > 0
      )
        .map((write) => writeJson(write, history.clusterId));
      if (lines.length === 0) continue;
      print(Deno.stdout, separator + lines.join(",\n"));
      separator = ",\n";
    }
  }
  print(Deno.stdout, "\n]}\n");
}

/** The writes between the two times, a segment at a time. */
async function* writesOf(
  history: ClusterHistory,
  { store, checks, database, sinceMs, untilMs, onDamage }: Listing,
): AsyncGenerator<readonly ListedWrite[]> {
  const [{ segments }, check] = [history, checks.get(history.clusterId)];
  const needsNames = database !== DEFAULT_NAME || check !== undefined;
  const owners = new DatabaseEntries(history, store, { needsNames });
  let listedIndex = 0;
  for (const [at, file] of segments.entries()) {
    const startMs = segments[at - 1]?.timeMs ?? 0;
    // A segment in which the time was set back (T1) may have writes of any time.
    const isOutside = startMs <= file.timeMs && (file.timeMs < sinceMs || startMs > untilMs);
    if (isOutside && !needsNames || file.last <= listedIndex) continue;
    try {
      const segment = await store.readSegment(file);
      assertChained(segment, { file, previous: segments[at - 1] });
      const { entries, aborts, last } = segment;
      const reasons = new Map(aborts.map(({ index, reason }) => [index, reason]));
      const found = await owners.select(entries.filter(({ index }) => index > listedIndex));
      await check?.follow(found.filter(({ entry }) => !reasons.has(entry.index)));
      yield found.filter(({ name, entry }) =>
        name === database && entry.timeMs >= sinceMs && entry.timeMs <= untilMs
      ).map(({ entry }) => listedWrite(entry, reasons.get(entry.index)));
      listedIndex = last;
    } catch (error) {
      onDamage(error);
    }
  }
}
