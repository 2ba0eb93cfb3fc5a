/** `dust history SOURCE`: lists the ranges that can be restored, and the writes. */
import { IdentityError } from "../../services/backup/encryption.ts";
import { TransientStorageError } from "../../services/backup/storage.ts";
import { escapeLineBreaks } from "../../base/formats/json_lines.ts";
import { DEFAULT_NAME } from "../../base/names/named_database.ts";
import { ClientError, withFile } from "../../tools/client/client_error.ts";
import { CONNECTION_FLAGS } from "../../tools/client/connection_options.ts";
import { formatFlags } from "../../config/flag_help.ts";
import { type FlagValues, parseFlags } from "../../config/flag_parser.ts";
import { type ClusterHistory, gapReason } from "../../services/history/cluster_history.ts";
import { RefusedReadError } from "../../services/history/history_store.ts";
import {
  type ListedWrite,
  statementTexts,
  writeJson,
} from "../../services/history/listed_write.ts";
import { momentText } from "../../services/history/moment.ts";
import { findCluster, planRestore } from "../../services/history/restore_plan.ts";
import { futureText } from "../../services/history/write_times.ts";
import { type WriteListing, writesOf } from "../../data_directory/recovery/write_listing.ts";
import { sanitizeText } from "../../base/telemetry/log_text.ts";
import { countRows, type RowCounts, totalRows } from "../../tools/undo/row_counts.ts";
import { IDENTITY_FLAGS } from "../client/restored_file.ts";
import { ScratchFolder } from "../client/scratch_file.ts";
import { print } from "../print.ts";
import { CopyCheck } from "./copy_check.ts";
import { filterOf, historyError, openSource, TOOLS } from "./history_access.ts";
import { HISTORY_FLAGS } from "./history_flags.ts";
import { LastPage } from "./last_page.ts";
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
listed as it was submitted, even if it then failed. Without a filter, it also reads the copies of
all databases. Only --replay shows that their writes can be replayed.

Exit status: 0 success, 1 a part is missing or unreadable, nothing can be restored, or the replay
fails, 2 usage error.`;

const NOT_REPLAYED =
  "This checks only the files. To check the results of the writes too, add --replay.\n\n";

const INDEX_WIDTH_MIN = 7;

interface Listing extends WriteListing {
  readonly histories: readonly ClusterHistory[];
  /** By cluster id. Empty if only some writes are listed. */
  readonly checks: ReadonlyMap<string, CopyCheck>;
  /** Set if the rows of each write are counted. */
  readonly counting: RowCounting | undefined;
}

interface RowCounting {
  readonly rowsMin: number;
  readonly extensionPaths: readonly string[];
  /** With the copies of named databases, which a checked history lacks. */
  readonly histories: readonly ClusterHistory[];
}

/** Runs the command. @returns the exit status. */
export async function history(argv: readonly string[]): Promise<number> {
  const refuse = (message: string): number =>
    print(Deno.stderr, `${message}\n${USAGE}; see dust history --help\n`, 2);
  const parsed = parseFlags(FLAGS, { argv });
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
  const { "min-rows": rowsMin, "extensions-path": extensionPaths } = values;
  const filter = filterOf(values);
  const { store, histories: all } = await openSource(source, identity);
  const chosen = cluster === "" ? all : [findCluster(all, cluster)];
  // After a change of recipients a key opens only some files. Only the last of the others is named.
  let keyError: IdentityError | undefined;
  const onDamage = (error: unknown): void => {
    if (error instanceof TransientStorageError || error instanceof RefusedReadError) throw error;
    if (error instanceof IdentityError) keyError = error;
    else report(error);
  };
  const isWhole = grep + since + until === "" && rowsMin === 0;
  const checks = new Map(
    (isWhole ? chosen : []).map((
      each,
    ) => [each.clusterId, new CopyCheck(each, { store, onDamage })]),
  );
  const histories: ClusterHistory[] = [];
  for (const each of chosen) {
    histories.push(await checks.get(each.clusterId)?.readBases() ?? each);
  }
  let unplaced: ListedWrite | undefined;
  const listing = {
    store,
    histories,
    checks,
    database: db || DEFAULT_NAME,
    ...filter,
    counting: values.rows || rowsMin > 0 ? { rowsMin, extensionPaths, histories: all } : undefined,
    onDamage,
    onUnknownTime: (write: ListedWrite) => void (unplaced ??= write),
  };
  if (isWhole && !json) {
    print(Deno.stdout, histories.map(rangesText).join("") + (replay ? "" : NOT_REPLAYED));
  }
  await (json
    ? printJson(listing)
    : printTable(listing, { isPaged: !isAll && Deno.stdout.isTerminal() }));
  if (unplaced !== undefined) {
    const doubt = "writes with such a time may be outside the chosen period";
    print(Deno.stderr, `Warning: ${futureText(unplaced)}; ${doubt}.\n`);
  }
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
  await checkReplay({ store, plan, extensionPaths }, report);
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
    for await (const writes of shownWrites(history, listing)) {
      const rows = writes.flatMap(({ write, rows: counts }) =>
        [...statementTexts(write, wanted), ...counts === undefined ? [] : [rowsText(counts)]].map((
          sql,
        ) => row(String(write.index), momentText(write.timeMs).replace(/\.\d+/, ""), sql))
      );
      if (page === undefined) print(Deno.stdout, rows.join(""));
      else page.add(rows);
    }
    if (page !== undefined) print(Deno.stdout, page.text());
  }
}

/** One document, with one write per line. */
async function printJson(listing: Listing): Promise<void> {
  const { histories } = listing;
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
    for await (const writes of shownWrites(history, listing)) {
      const lines = writes.map(({ write, rows }) => writeJson(write, history.clusterId, rows));
      if (lines.length === 0) continue;
      print(Deno.stdout, separator + escapeLineBreaks(lines.join(",\n")));
      separator = ",\n";
    }
  }
  print(Deno.stdout, "\n]}\n");
}

interface ShownWrite {
  readonly write: ListedWrite;
  /** Undefined without `--rows`, and null if the history cannot replay the write. */
  readonly rows: RowCounts | null | undefined;
}

/** The writes that pass all filters, a segment at a time. */
async function* shownWrites(
  history: ClusterHistory,
  listing: Listing,
): AsyncGenerator<readonly ShownWrite[]> {
  const { checks, counting } = listing;
  const check = checks.get(history.clusterId);
  using folder = counting && withFile("TMPDIR", () => new ScratchFolder());
  using counts = counting && folder &&
    await countRows(findCluster(counting.histories, history.clusterId), listing, {
      ...TOOLS,
      folder: folder.path,
      extensionPaths: counting.extensionPaths,
    });
  const rowsMin = counting?.rowsMin ?? 0;
  const unknown: number[] = [];
  for await (const writes of writesOf(history, { ...listing, follow: check?.follow.bind(check) })) {
    const all = writes.map((write) => ({ write, rows: counts?.of(write) }));
    for (const { write, rows } of all) if (rows === null && rowsMin > 0) unknown.push(write.index);
    yield all.filter(({ rows }) => totalRows(rows ?? {}) >= rowsMin);
  }
  if (unknown.length === 0) return;
  print(
    Deno.stderr,
    `Warning: --min-rows leaves out loads and writes that cannot be replayed: ${unknown.length} of the indexes ${
      unknown[0]
    } to ${unknown.at(-1)}.\n`,
  );
}

function rowsText(rows: RowCounts | null): string {
  const tables = Object.entries(rows ?? {}).map(([table, counts]) => {
    const parts = Object.entries(counts).flatMap(([kind, count]) =>
      count > 0 ? [`${count} ${kind}`] : []
    );
    return `${sanitizeText(table)}: ${parts.join(", ")}`;
  });
  return `-- ${rows === null ? "its rows are unknown" : tables.join("; ") || "no rows"}`;
}
