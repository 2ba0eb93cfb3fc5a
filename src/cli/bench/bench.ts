/**
 * `dust bench`: creates a table on a running node, generates load and prints the results, as a
 * table or (with --json) as one line of JSON. The exit status is 1 if no request succeeded.
 */
import { assert } from "../../base/errors/assert.ts";
import { InvalidPemError } from "../../base/formats/pem.ts";
import { readPemSync } from "../../base/os/deno_pem_file.ts";
import { choiceFlag, countFlag, listFlag, switchFlag, textFlag } from "../../config/flag.ts";
import { formatFlags } from "../../config/flag_help.ts";
import { type FlagValues, parseFlags } from "../../config/flag_parser.ts";
import { BenchConnection, type BenchTls, encodeRequest, isFailure } from "./bench_connection.ts";
import { measureBareServer, measureSyncs } from "./bench_limits.ts";
import { type LoadResult, runLoad } from "./bench_load.ts";
import {
  BENCH_MODES,
  BENCH_TABLE,
  RequestGenerator,
  setupBodies,
  type Workload,
} from "./bench_workload.ts";
import { print } from "../print.ts";
import { withTlsAdvice } from "../../tools/client/node_client.ts";
import { ClientError } from "../../tools/client/client_error.ts";
import {
  CONNECTION_FLAGS,
  type ConnectionOptions,
  connectionOptions,
} from "../../tools/client/connection_options.ts";
import { refusalIn } from "../../tools/client/responses.ts";

const LOAD = "Load";
const OUTPUT = "Output";

const BENCH_FLAGS = {
  "mode": choiceFlag({
    group: LOAD,
    choices: BENCH_MODES,
    initial: "write",
    description: "write: parameterized inserts; bulk: multi-row inserts of literals; read: one " +
      "row by key; range: a range of rows by key",
    aliases: ["m"],
  }),
  "protocol": choiceFlag({
    group: LOAD,
    choices: ["rqlite", "hrana"],
    initial: "rqlite",
    description: "API for the load; hrana is that of libSQL's clients, and ignores --level",
  }),
  "clients": countFlag({
    group: LOAD,
    initial: 64,
    min: 1,
    max: 10_000,
    description: "Number of connections, each with one request in flight",
    aliases: ["c"],
  }),
  "seconds": countFlag({
    group: LOAD,
    initial: 5,
    min: 1,
    max: 86_400,
    description: "Duration of the measurement in seconds",
    aliases: ["s"],
  }),
  "warm-up": countFlag({
    group: LOAD,
    initial: 1,
    max: 3_600,
    description: "Seconds of load before the measurement starts",
    aliases: ["w"],
  }),
  "batch": countFlag({
    group: LOAD,
    initial: 0,
    max: 100_000,
    description: "Statements (write, in one transaction) or rows (bulk, range) per request",
    defaultText: "1, or 1000 for bulk and range",
  }),
  "rows": countFlag({
    group: LOAD,
    initial: 10_000,
    min: 1,
    max: 10_000_000,
    description: "Number of rows in the table for read and range",
  }),
  "size": countFlag({
    group: LOAD,
    initial: 40,
    max: 1_000_000,
    description: "Characters of text per row",
  }),
  "level": choiceFlag({
    group: LOAD,
    choices: ["none", "weak", "linearizable", "strong", "auto"],
    initial: "none",
    description: "Read consistency level",
  }),
  "addr": listFlag({
    group: LOAD,
    placeholder: "HOST:PORT,...",
    description: "Node addresses; clients are distributed evenly across them",
    defaultText: "DUST_HOST, or 127.0.0.1:4001",
    aliases: ["a"],
  }),
  "scheme": choiceFlag({
    group: LOAD,
    choices: ["http", "https"],
    initial: "http",
    description: "Protocol for connecting to the nodes",
  }),
  db: { ...CONNECTION_FLAGS.db, group: LOAD },
  "ca-cert": textFlag({
    group: LOAD,
    placeholder: "FILE",
    description: "CA certificate for verifying the nodes",
  }),
  "user": { ...CONNECTION_FLAGS.user, group: LOAD },
  "query": textFlag({
    group: LOAD,
    placeholder: "TEXT",
    description: "Extra query string parameters, such as queue",
    aliases: ["q"],
  }),
  "json": switchFlag({ group: OUTPUT, description: "Print the results as one line of JSON" }),
  "limits": textFlag({
    group: OUTPUT,
    placeholder: "DIR",
    description:
      "Also measure the machine's limits: syncs per second on DIR's disk, and requests " +
      "per second of a bare HTTP server",
  }),
} as const;

type Values = FlagValues<typeof BENCH_FLAGS>;

const BATCH_DEFAULT = 1000;
const LIMITS_SECONDS = 2;
const RESPONSE_SHOWN_MAX = 200;

/** Runs the load generator. @returns the exit status. */
export async function bench(
  argv: readonly string[],
  environment: Readonly<Record<string, string>>,
): Promise<number> {
  const parsed = parseFlags(BENCH_FLAGS, { argv });
  if (parsed.kind === "help") return print(Deno.stdout, help(), 0);
  const excess = parsed.kind === "values" ? parsed.operands[0] : undefined;
  if (parsed.kind === "wrong" || excess !== undefined) {
    const message = parsed.kind === "wrong" ? parsed.message : `Unexpected argument: ${excess}`;
    return print(
      Deno.stderr,
      `${message}\nUsage: dust bench [options]; see dust bench --help\n`,
      2,
    );
  }
  try {
    return await measure(parsed.values, connectionOf(parsed, environment));
  } catch (error) {
    if (!(error instanceof ClientError)) throw error;
    return print(Deno.stderr, `fatal: ${error.message}\n`, 1);
  }
}

/** Applies the variables of the connection flags, as the other commands do. */
function connectionOf(
  { values, given }: { readonly values: Values; readonly given: ReadonlySet<string> },
  environment: Readonly<Record<string, string>>,
): ConnectionOptions {
  const argv = (["scheme", "db", "ca-cert", "user"] as const)
    .flatMap((name) => given.has(name) ? [`--${name}=${values[name]}`] : [])
    .concat(values.addr.slice(0, 1).map((address) => `--host=${address}`));
  const parsed = parseFlags(CONNECTION_FLAGS, { argv });
  assert(parsed.kind === "values", "connectionOf: a parsed value is wrong");
  const options = connectionOptions({ ...parsed, environment });
  if (typeof options === "string") throw new ClientError(options);
  return options;
}

async function measure(values: Values, connection: ConnectionOptions): Promise<number> {
  const { origins: [origin = ""], authorization, prefix, caFile } = connection;
  const [scheme, address = ""] = origin.split("://");
  const addresses = [address, ...values.addr.slice(1)];
  const workload = { ...workloadOf(values), authorization, prefix: prefix.slice(0, -1) };
  const limits = values.limits === "" ? undefined : await measureLimits(values, workload);
  const tls = scheme === "https" ? tlsOf(caFile) : undefined;
  try {
    await setUp({ address, tls }, workload);
  } catch (error) {
    if (error instanceof ClientError || !(error instanceof Error)) throw error;
    const reason = withTlsAdvice(error.message);
    throw new ClientError(`Cannot connect to ${address} over ${scheme}: ${reason}`);
  }
  const result = await runLoad({
    addresses,
    tls,
    clients: values.clients,
    seconds: values.seconds,
    warmUpSeconds: values["warm-up"],
    requests: (client, address) => new RequestGenerator({ workload, address, client }),
  });
  const figures = { ...figuresOf(values, workload, result), ...limits };
  print(Deno.stdout, values.json ? `${JSON.stringify(figures)}\n` : tableOf(figures), 0);
  return result.latencies.count > 0 ? 0 : 1;
}

function workloadOf(values: Values): Workload {
  const { mode, protocol, level, rows, size, query } = values;
  const batch = values.batch || (mode === "bulk" || mode === "range" ? BATCH_DEFAULT : 1);
  return {
    ...{ mode, protocol, level, size, query, batch: mode === "read" ? 1 : batch },
    rows: mode === "range" ? Math.max(rows, batch) : rows,
  };
}

function tlsOf(path: string | undefined): BenchTls {
  try {
    return { caCerts: path === undefined ? [] : [readPemSync(path, "certificate")] };
  } catch (error) {
    if (error instanceof InvalidPemError) throw new ClientError(error.message);
    if (!(error instanceof Error)) throw error;
    throw new ClientError(`Cannot read ${path}: ${error.message}`);
  }
}

async function setUp(
  { address, tls }: { readonly address: string; readonly tls: BenchTls | undefined },
  workload: Workload,
): Promise<void> {
  const connection = await BenchConnection.open(address, tls);
  try {
    for (const body of setupBodies(workload)) {
      const path = `${workload.prefix ?? ""}/db/execute`;
      const { authorization } = workload;
      const request = encodeRequest({ address, path, body, authorization });
      const response = await connection.exchange(request);
      if (response.status === 401) {
        const reason = refusalIn(response.body);
        if (reason !== undefined) throw new ClientError(`${address}: ${reason}`);
        throw new ClientError(
          authorization === undefined
            ? `${address} requires credentials; use --user NAME:PASSWORD`
            : `${address}: wrong user or password, or missing "execute" permission`,
        );
      }
      if (isFailure(response)) {
        const shown = response.body.slice(0, RESPONSE_SHOWN_MAX);
        throw new ClientError(`Cannot create table ${BENCH_TABLE}: ${response.status} ${shown}`);
      }
    }
  } finally {
    connection.close();
  }
}

interface Limits {
  readonly diskSyncsPerSecond: number;
  readonly bareServerPerSecond: number;
}

async function measureLimits(values: Values, workload: Workload): Promise<Limits> {
  const syncs = await measureSyncs(values.limits, LIMITS_SECONDS);
  const bare = await measureBareServer({
    workload,
    clients: values.clients,
    seconds: LIMITS_SECONDS,
    warmUpSeconds: 1,
  });
  return {
    diskSyncsPerSecond: Math.round(syncs),
    bareServerPerSecond: Math.round(bare.latencies.count / bare.seconds),
  };
}

interface Figures extends Partial<Limits> {
  readonly mode: string;
  readonly clients: number;
  readonly batch: number;
  readonly seconds: number;
  readonly perSecond: number;
  readonly rowsPerSecond: number;
  readonly p50Ms: number;
  readonly p90Ms: number;
  readonly p99Ms: number;
  readonly p999Ms: number;
  readonly maxMs: number;
  readonly errors: number;
  readonly firstError: string;
}

function figuresOf(values: Values, workload: Workload, result: LoadResult): Figures {
  const { latencies, seconds, errors, firstError } = result;
  const perSecond = latencies.count / seconds;
  const ms = (percent: number): number => round(latencies.percentile(percent) / 1e6);
  return {
    mode: values.mode,
    clients: values.clients,
    batch: workload.batch,
    seconds: round(seconds),
    perSecond: Math.round(perSecond),
    rowsPerSecond: Math.round(perSecond * workload.batch),
    p50Ms: ms(50),
    p90Ms: ms(90),
    p99Ms: ms(99),
    p999Ms: ms(99.9),
    maxMs: round(latencies.max / 1e6),
    errors,
    firstError,
  };
}

function tableOf(figures: Figures): string {
  const { mode, clients, batch, seconds } = figures;
  const line = (name: string, value: string | number): string => `  ${name.padEnd(26)}${value}\n`;
  const { diskSyncsPerSecond, bareServerPerSecond } = figures;
  return `${mode}, ${clients} clients, ${batch} a request, ${seconds} s\n` +
    line("requests/s", figures.perSecond) +
    line("rows or statements/s", figures.rowsPerSecond) +
    line("latency p50", `${figures.p50Ms} ms`) +
    line("latency p90", `${figures.p90Ms} ms`) +
    line("latency p99", `${figures.p99Ms} ms`) +
    line("latency p99.9", `${figures.p999Ms} ms`) +
    line("latency max", `${figures.maxMs} ms`) +
    line("errors", figures.errors) +
    (figures.firstError === "" ? "" : line("first error", figures.firstError)) +
    (diskSyncsPerSecond === undefined ? "" : line("this disk: syncs/s", diskSyncsPerSecond)) +
    (bareServerPerSecond === undefined ? "" : line("bare server: requests/s", bareServerPerSecond));
}

function help(): string {
  return `Usage: dust bench [options]

Generates closed-loop load on a running node and checks every response. Drops and recreates the
table ${BENCH_TABLE}, and does not remove it afterward.

${formatFlags(BENCH_FLAGS)}  --help                                Print this text
`;
}

function round(value: number): number {
  return Math.round(value * 1000) / 1000;
}
