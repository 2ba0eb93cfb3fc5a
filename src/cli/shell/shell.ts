/**
 * `dust shell`: wires up the shell and runs its read loop. At a terminal it shows the node's
 * address, a prompt and the elapsed time of a running statement. Otherwise it runs the lines of
 * standard input in order and prints only results. As in rqlite's shell, a failed line leaves the
 * exit status at 0, unless `--bail` is given.
 */
import { print } from "../print.ts";
import { processVersion } from "../version.ts";
import { ShellClient } from "./shell_client.ts";
import { dotCommandNames, runDotCommand, withFile } from "./shell_commands.ts";
import { historyPath, readHistory, writeHistory } from "./shell_history.ts";
import { type LineSource, PipeLines, TerminalLines } from "./shell_input.ts";
import { parseShellOptions, type ShellOptions } from "./shell_options.ts";
import { ShellError, ShellSession } from "./shell_session.ts";

/** The progress line appears once a statement has run for this long. */
const PROGRESS_DELAY_MS = 1_000;
const PROGRESS_PERIOD_MS = 100;
const CLEAR_LINE = "\r\u001b[K";

/** Runs the shell until end of input or an exit command. @returns the exit status. */
export async function shell(
  argv: readonly string[],
  environment: Readonly<Record<string, string>>,
): Promise<number> {
  const outcome = parseShellOptions({ argv, environment });
  switch (outcome.kind) {
    case "help":
      return print(Deno.stdout, outcome.text);
    case "version":
      return print(Deno.stdout, `${processVersion()}\n`);
    case "refused":
      return print(Deno.stderr, `${outcome.text}\n`, 2);
    case "run":
      return await runShell(outcome.options, environment);
  }
}

async function runShell(
  options: ShellOptions,
  environment: Readonly<Record<string, string>>,
): Promise<number> {
  const http = createHttpClient(options);
  if (typeof http === "string") return print(Deno.stderr, `ERR! ${http}\n`, 1);
  const client = new ShellClient(options, http);
  const isTerminal = Deno.stdin.isTerminal() && Deno.stdout.isTerminal();
  const greeting = await greet(client);
  if (greeting.status !== 0) {
    return print(Deno.stderr, greeting.text, greeting.status);
  }
  if (isTerminal) print(Deno.stdout, greeting.text);
  const progress = isTerminal ? new ProgressLine() : undefined;
  const session = new ShellSession({
    client,
    runDotCommand,
    bails: options.bails,
    // Also when the output is redirected, as in `dust shell | tee log`.
    isInteractive: Deno.stdin.isTerminal(),
    output: {
      print: (text) => {
        progress?.stop();
        print(Deno.stdout, text);
      },
      appendFile: (path, text) =>
        withFile(path, () => Deno.writeTextFileSync(path, text, { append: true })),
    },
  });
  if (!isTerminal) {
    try {
      await readLines({ session, lines: new PipeLines(Deno.stdin.readable), progress });
      return session.hasBailed ? 1 : 0;
    } catch (error) {
      if (!(error instanceof ShellError)) throw error;
      return print(Deno.stderr, `ERR! ${error.message}\n`, 1);
    }
  }
  const path = historyPath(environment);
  const history = readHistory(path, options.historyLinesMax);
  const lines = new TerminalLines({
    history,
    historyLinesMax: options.historyLinesMax,
    completions: dotCommandNames(),
    onInterrupt: () => client.cancel(),
  });
  const typed = await readLines({ session, lines, progress });
  writeHistory(path, { lines: [...history, ...typed], linesMax: options.historyLinesMax });
  return print(Deno.stdout, "bye~\n", session.hasBailed ? 1 : 0);
}

/** @returns the lines that were run. */
async function readLines(options: {
  readonly session: ShellSession;
  readonly lines: LineSource;
  readonly progress: ProgressLine | undefined;
}): Promise<string[]> {
  const { session, lines, progress } = options;
  const typed: string[] = [];
  for (;;) {
    const prompt = `${session.client.address}> `;
    const line = await lines.next(session.isInStatement ? "...> ".padStart(prompt.length) : prompt);
    if (line === undefined) break;
    if (line === null) {
      session.dropStatement();
      continue;
    }
    if (line.trim() !== "") typed.push(line);
    progress?.start();
    const shouldContinue = await session.runLine(line, () => lines.peek());
    progress?.stop();
    if (!shouldContinue) break;
  }
  session.endStatement();
  lines.close();
  return typed;
}

/** Fetches the node's version. If the node does not respond, the shell exits before its prompt. */
async function greet(client: ShellClient): Promise<{ status: number; text: string }> {
  try {
    const { headers, status } = await client.send({ method: "GET", path: "status" });
    if (status === 401) {
      return {
        status: 1,
        text: client.hasCredentials
          ? `ERR! ${client.address}: wrong user or password, or missing "status" permission\n`
          : `ERR! ${client.address} requires credentials; use --user NAME:PASSWORD\n`,
      };
    }
    if (status === 404) {
      return {
        status: 1,
        text: `ERR! ${client.address} has no API at this path; check --prefix\n`,
      };
    }
    const version = headers.get("x-rqlite-version") ?? "unknown";
    return {
      status: 0,
      text: `Connected to ${client.address}, version ${version}. Type .help for commands.\n`,
    };
  } catch (error) {
    if (!(error instanceof Error) || error.name !== "ShellRequestError") throw error;
    return { status: 1, text: `ERR! ${error.message}\n` };
  }
}

/**
 * Creates a client that opens a new connection per request. If a reused connection closes before
 * the response, Deno silently resends the POST, which would execute a write twice.
 * @returns an error message if a certificate or key file cannot be used.
 */
function createHttpClient(
  { caFile, certificateFile, keyFile }: ShellOptions,
): Deno.HttpClient | string {
  try {
    return Deno.createHttpClient({
      poolMaxIdlePerHost: 0,
      ...(caFile === undefined ? {} : { caCerts: [Deno.readTextFileSync(caFile)] }),
      ...(certificateFile === undefined || keyFile === undefined
        ? {}
        : { cert: Deno.readTextFileSync(certificateFile), key: Deno.readTextFileSync(keyFile) }),
    });
  } catch (error) {
    if (error instanceof Deno.errors.InvalidData) {
      return `Cannot use ${certificateFile} and ${keyFile}: ${error.message}`;
    }
    if (!(error instanceof Error && "code" in error)) throw error;
    return `Cannot read certificates and keys: ${error.message}`;
  }
}

/** Shows the elapsed seconds while a statement runs. Short statements show nothing. */
class ProgressLine {
  #timer: ReturnType<typeof setInterval> | undefined;
  #shown = false;

  start(): void {
    const start = performance.now();
    this.#timer = setInterval(() => {
      const elapsedMs = performance.now() - start;
      if (elapsedMs < PROGRESS_DELAY_MS) return;
      this.#shown = true;
      const text = `running for ${(elapsedMs / 1000).toFixed(1)} s, Ctrl-C cancels`;
      // CLEAR_LINE erases only one row, so text that wraps in a narrow terminal would pile up.
      const widthMax = Math.max(1, (Deno.consoleSize().columns || text.length + 1) - 1);
      print(Deno.stderr, CLEAR_LINE + text.slice(0, widthMax));
    }, PROGRESS_PERIOD_MS);
  }

  /** Must be called before anything else is printed. */
  stop(): void {
    clearInterval(this.#timer);
    if (this.#shown) print(Deno.stderr, CLEAR_LINE);
    this.#shown = false;
  }
}
