/**
 * Runs nodes as real processes for tests that use the HTTP API: `dust serve` on free loopback ports
 * with its own folder, ready when `startNode` returns. Disposing of the node always stops the
 * process and removes the folder.
 */
/// <reference lib="deno.unstable" />
import { fileURLToPath } from "node:url";
import { resolve } from "node:path";
import { runtimeOptions } from "../../scripts/executable/parts.ts";
import { showLogOnFailure } from "./node_logs.ts";

/** How long a node may take until it is ready. */
export const READY_MS_MAX = 60_000;

/** A test client's pause after each request, which leaves processor time for the nodes. */
export const CLIENT_PAUSE_MS = 20;

/** The folder that `dust serve` also uses for in-memory state. Without it, the node chooses. */
const MEMORY_FOLDER = "/dev/shm";

/** A running node. */
export interface TestNode extends AsyncDisposable {
  /** `http://127.0.0.1:PORT`, or HTTPS with `--cert-dir`. */
  readonly url: string;
  readonly httpAddress: string;
  readonly raftAddress: string;
  readonly nodeId: string;
  readonly dataDirectory: string;
  readonly pid: number;
  /** Sends the signal and waits for the exit. The folder is kept for a restart. */
  stop(signal: "SIGTERM" | "SIGKILL"): Promise<Deno.CommandStatus>;
  /** What it has written to standard error so far. */
  log(): string;
  /** The exit status; undefined while it runs. */
  ended(): Deno.CommandStatus | undefined;
}

/** How to start a node. */
export interface StartOptions {
  /**
   * Extra flags, placed before the data directory. The caller must remove any `--ram-dir` folder.
   */
  readonly flags?: readonly string[];
  /** An earlier node's folder, which is then not removed; defaults to a new one. */
  readonly dataDirectory?: string;
  /** Its file descriptor limit; defaults to that of this process. */
  readonly openFilesMax?: number;
  /** The startup timeout; defaults to READY_MS_MAX. */
  readonly readyMsMax?: number;
  /** A wrapper command, to which the node's command line is appended. */
  readonly under?: readonly string[];
  /** Skips waiting for readiness, for a node that will not become ready. */
  readonly isNotAwaited?: boolean;
  /** Otherwise `stop` fails if the node has logged an internal error. */
  readonly hasPlantedBug?: boolean;
  /** Extra environment variables. */
  readonly environment?: Readonly<Record<string, string>>;
  /** Defaults to "1". */
  readonly nodeId?: string;
  /** The main.ts that it runs; defaults to this project's. */
  readonly program?: string | undefined;
  /** An earlier node's addresses; defaults to free ports. */
  readonly at?: Pick<TestNode, "httpAddress" | "raftAddress">;
}

/**
 * Starts a node and waits until /readyz returns 200.
 * @throws {Error} with the node's output if it exits first or times out.
 */
export async function startNode(options: StartOptions = {}): Promise<TestNode> {
  const dataDirectory = options.dataDirectory ?? await Deno.makeTempDir({ prefix: "dust-test-" });
  const httpAddress = options.at?.httpAddress ?? `127.0.0.1:${freePort()}`;
  const raftAddress = options.at?.raftAddress ?? `127.0.0.1:${freePort()}`;
  const nodeId = options.nodeId ?? "1";
  const hasOwn = options.flags?.includes("--ram-dir") === true;
  const ramDirectory = hasOwn ? undefined : await makeRamDirectory(dataDirectory);
  const limit = options.openFilesMax === undefined ? ":" : `ulimit -n ${options.openFilesMax}`;
  const process = new Deno.Command("sh", {
    args: [
      ...["-c", `${limit}; exec "$@"`, "sh", ...(options.under ?? [])],
      ...[...dustCommand(options.program), "serve"],
      ...["-http-addr", httpAddress, "-raft-addr", raftAddress, "-node-id", nodeId],
      ...(ramDirectory === undefined ? [] : ["--ram-dir", ramDirectory]),
      ...(options.flags ?? []),
      dataDirectory,
    ],
    env: {
      ...{ DENO_NO_UPDATE_CHECK: "1", TZ: "UTC" },
      // The default depends on the machine.
      ...(options.program === undefined
        ? { DUST_HTTP_THREADS: Deno.env.get("DUST_HTTP_THREADS") ?? "1" }
        : {}),
      ...options.environment,
    },
    stdin: "null",
    stdout: "null",
    stderr: "piped",
  }).spawn();
  const output = collect(process.stderr);
  const end = watchEnd(
    process,
    showLogOnFailure(`node ${nodeId} at ${httpAddress}`, output.text).end,
  );
  const stop = async (signal: "SIGTERM" | "SIGKILL"): Promise<Deno.CommandStatus> => {
    kill(process, signal);
    const status = await end.done;
    await output.done;
    // A request that a bug has failed may look like any other error to its test.
    const bug = options.hasPlantedBug === true
      ? undefined
      : /^.*Internal error; .*/m.exec(output.text());
    if (bug) throw new Error(`Node ${nodeId} has logged ${bug[0]}`);
    return status;
  };
  const node: TestNode = {
    url: `${options.flags?.includes("--cert-dir") ? "https" : "http"}://${httpAddress}`,
    httpAddress,
    raftAddress,
    nodeId,
    dataDirectory,
    pid: process.pid,
    stop,
    log: output.text,
    ended: end.status,
    [Symbol.asyncDispose]: async () => {
      await stop("SIGKILL");
      if (options.dataDirectory !== undefined) return;
      await Deno.remove(dataDirectory, { recursive: true });
      if (ramDirectory !== undefined) await Deno.remove(ramDirectory, { recursive: true });
    },
  };
  try {
    if (options.isNotAwaited !== true) {
      await waitUntilReady(node, options.readyMsMax ?? READY_MS_MAX);
    }
    return node;
  } catch (error) {
    await node[Symbol.asyncDispose]();
    throw error;
  }
}

/** The exit status and output of a `dust` command. */
export interface Outcome {
  readonly code: number;
  readonly stdout: string;
  readonly stderr: string;
}

/** Runs a `dust` command other than `serve` to completion. */
export function dust(...args: readonly string[]): Promise<Outcome> {
  return dustWith({}, ...args);
}

/** Like `dust`, with extra environment variables. */
export async function dustWith(
  env: Readonly<Record<string, string>>,
  ...args: readonly string[]
): Promise<Outcome> {
  const { code, stdout, stderr } = await newDustCommand({
    args: [...args],
    env,
    stdin: "null",
  }).output();
  const text = (bytes: Uint8Array): string => new TextDecoder().decode(bytes);
  return { code, stdout: text(stdout), stderr: text(stderr) };
}

/**
 * Creates a tmpfs folder that is removed together with the data directory. Nothing else would
 * remove it, and it would occupy memory until the machine restarts.
 */
async function makeRamDirectory(dataDirectory: string): Promise<string | undefined> {
  const name = dataDirectory.slice(dataDirectory.lastIndexOf("/") + 1);
  const path = `${MEMORY_FOLDER}/${name}`;
  try {
    await Deno.mkdir(path, { mode: 0o700, recursive: true });
    return path;
  } catch (error) {
    if (error instanceof Deno.errors.NotFound || error instanceof Deno.errors.PermissionDenied) {
      return undefined;
    }
    throw error;
  }
}

/**
 * For a node started with `isNotAwaited`.
 * @throws {Error} with its output if it exits first or times out.
 */
export async function waitUntilReady(node: TestNode, readyMsMax: number): Promise<void> {
  const deadlineMs = performance.now() + readyMsMax;
  while (node.ended() === undefined && performance.now() < deadlineMs) {
    if (await isReady(node.url)) return;
    await new Promise((resolve) => setTimeout(resolve, 50));
  }
  const ended = node.ended();
  if (ended !== undefined) {
    throw new Error(`Cannot start node: it ended with status ${ended.code}\n${node.log()}`);
  }
  const answer = await fetch(`${node.url}/readyz`, { signal: AbortSignal.timeout(5_000) })
    .then((response) => response.text()).catch((error) => String(error.cause ?? error));
  throw new Error(`Cannot start node: it is not ready in time\n${node.log()}/readyz: ${answer}`);
}

/** Whether /readyz at `url` returns 200 now. */
export async function isReady(url: string): Promise<boolean> {
  try {
    const response = await fetch(`${url}/readyz`);
    await response.body?.cancel();
    return response.status === 200;
  } catch (error) {
    // The node is not listening yet.
    if (error instanceof TypeError) return false;
    throw error;
  }
}

function kill(process: Deno.ChildProcess, signal: "SIGTERM" | "SIGKILL"): void {
  try {
    process.kill(signal);
  } catch (error) {
    // The process has already exited.
    if (!(error instanceof TypeError)) throw error;
  }
}

/** Records a process's exit status once it has one. */
function watchEnd(process: Deno.ChildProcess, onEnd: () => void): {
  readonly status: () => Deno.CommandStatus | undefined;
  readonly done: Promise<Deno.CommandStatus>;
} {
  let ended: Deno.CommandStatus | undefined;
  const watch = async (): Promise<Deno.CommandStatus> =>
    ended = await process.status.finally(onEnd);
  return { status: () => ended, done: watch() };
}

/** Collects a stream as text while the process runs, so that its pipe never fills. */
function collect(stream: ReadableStream<Uint8Array>): {
  readonly text: () => string;
  readonly done: Promise<void>;
} {
  const decoder = new TextDecoder();
  let text = "";
  const read = async (): Promise<void> => {
    for await (const piece of stream) text += decoder.decode(piece, { stream: true });
  };
  return { text: () => text, done: read() };
}

/**
 * Above 10,080, the highest port that `fetch` and browsers refuse. Below the ephemeral port range,
 * where an outgoing connection could take a reserved port.
 */
const PORTS = { min: 10_081, count: 22_000 } as const;
const PORT_TRIES_MAX = 1000;

/**
 * A loopback port that is unused and not reserved by any running test, in any process. The
 * reservation matters because a node that is starting or temporarily down does not hold its port.
 */
export function freePort(): number {
  for (let tries = 0; tries < PORT_TRIES_MAX; tries++) {
    const port = PORTS.min + Math.floor(Math.random() * PORTS.count);
    if (claim(port)) return port;
  }
  throw new Error(`No free port in ${PORT_TRIES_MAX} tries`);
}

/**
 * Reserves a port by binding the UDP port of the same number, which no node uses, until this
 * program exits.
 */
function claim(port: number): boolean {
  try {
    Deno.listenDatagram({ hostname: "127.0.0.1", port, transport: "udp" });
    Deno.listen({ hostname: "127.0.0.1", port }).close();
    return true;
  } catch (error) {
    if (error instanceof Deno.errors.AddrInUse) return false;
    throw error;
  }
}

export function sleep(durationMs: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, durationMs));
}

/**
 * The command line that starts Dust: the executable that TEST_EXECUTABLE names, or else this
 * project's source. `program` is the main.ts of another build. With `isTraced`, Deno writes no
 * code cache, whose system calls would be counted or made to fail.
 */
export function dustCommand(
  program?: string,
  { isTraced } = { isTraced: false },
): readonly [string, ...string[]] {
  const executable = Deno.env.get("TEST_EXECUTABLE");
  if (program === undefined && executable) return [resolve(executable)];
  const overrides = Deno.env.get("TEST_V8_FLAGS");
  const v8 = runtimeOptions(projectPath()).map((own) => overrides ? `${own},${overrides}` : own);
  const options = ["-A", "--no-prompt", "--quiet", ...v8];
  if (isTraced) options.push("--no-code-cache");
  return [Deno.execPath(), "run", ...options, program ?? mainPath()];
}

/** Like `new Deno.Command` for `dustCommand()`. */
export function newDustCommand(options: Deno.CommandOptions): Deno.Command {
  const [command, ...args] = dustCommand();
  return new Deno.Command(command, { ...options, args: [...args, ...options.args ?? []] });
}

/** The path of this project's main.ts. */
export function mainPath(): string {
  return `${projectPath()}/main.ts`;
}

function projectPath(): string {
  return fileURLToPath(new URL("../..", import.meta.url)).replace(/\/$/, "");
}
