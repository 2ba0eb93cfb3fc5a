/**
 * Where smoke_run.ts runs an executable: a temporary directory, its processes, and one loopback server
 * that stands in for every other service. Nothing reaches beyond this machine.
 */
import { dirname } from "node:path";
import { messageOf } from "../../src/base/errors/errors.ts";
import type { Target } from "./target.ts";

const RUN_MS_MAX = 300_000;
const EMULATED_RUN_MS_MAX = 1_800_000;
const POLL_MS = 50;

/** The user's settings could make a node use a real cluster or bucket, or hide a missing library. */
const USER_SETTINGS = /^(?:(?:DUST|RQLITE|AWS|GOOGLE|OTEL)_|NOTIFY_SOCKET$)/;

export interface SmokeNode {
  readonly url: string;
  readonly raftAddress: string;
  /** @throws unless it stops cleanly. */
  stop(): Promise<void>;
}

/** Every method throws an Error that says what has failed. */
export class SmokeSite implements AsyncDisposable {
  readonly folder = Deno.makeTempDirSync({ prefix: "dust-build-" });
  /** For shared libraries, which do not load from a TMPDIR with `noexec`. */
  readonly libraryFolder: string;
  readonly target: Target;
  /** The error output of the nodes that have exited. */
  log = "";
  readonly #executable: string;
  readonly #failure = new AbortController();
  readonly #timer: ReturnType<typeof setTimeout>;
  readonly #running = new Map<Deno.ChildProcess, Promise<unknown>>();
  readonly #servedPaths = new Set<string>();
  readonly #service = Deno.serve(
    { hostname: "127.0.0.1", port: 0, onListen: () => {} },
    ({ url }) => {
      this.#servedPaths.add(new URL(url).pathname);
      return new Response(null, { status: url.endsWith("/changes") ? 200 : 403 });
    },
  );
  readonly serviceAddress = `127.0.0.1:${this.#service.addr.port}`;
  #client: Deno.HttpClient | undefined;
  #authorization = "";

  constructor(executable: string, target: Target) {
    const limitMs = target.emulator.length > 0 ? EMULATED_RUN_MS_MAX : RUN_MS_MAX;
    this.#timer = setTimeout(() => this.#failure.abort(new Error("timed out")), limitMs);
    this.target = target;
    this.#executable = executable;
    this.libraryFolder = Deno.makeTempDirSync({ dir: dirname(executable) });
    this.#failure.signal.onabort = () => this.#running.forEach((_, each) => each.kill("SIGKILL"));
  }

  /** Applies to the later calls of `request`. */
  logIn({ caFile, user }: { readonly caFile: string; readonly user: string }): void {
    const caCerts = [Deno.readTextFileSync(`${this.folder}/${caFile}`)];
    this.#client = Deno.createHttpClient({ caCerts });
    this.#authorization = `Basic ${btoa(user)}`;
  }

  /** Runs a command, whose output must match. @returns that output. */
  async run(
    args: readonly string[],
    expected = /^/,
    { input = "", status = 0 } = {},
  ): Promise<string> {
    const { process, ended } = this.#spawn(args);
    const chunks = input === "" ? [] : [new TextEncoder().encode(input)];
    await ReadableStream.from(chunks).pipeTo(process.stdin);
    const { code, stdout, stderr } = await ended;
    if (code === status && expected.test(stdout + stderr)) return stdout;
    const { aborted, reason } = this.#failure.signal;
    const output = aborted ? messageOf(reason) : stdout + stderr || "no output";
    throw new Error(`dust ${args[0]} ended with status ${code}: ${output}`);
  }

  /** Starts a node, and waits until it is ready. */
  async start(args: readonly string[]): Promise<SmokeNode> {
    const [http, raftAddress] = freeAddresses();
    const { process, ended } = this.#spawn(
      ["serve", "--http-addr", http, "--raft-addr", raftAddress, "--ram-dir", this.folder, ...args],
    );
    let isStopping = false;
    const exited = ended.then(({ code, stderr }) => {
      this.log += stderr;
      if (!isStopping || code !== 0) {
        this.#failure.abort(new Error(`a node exited with status ${code}`));
      }
    });
    const stop = async (): Promise<void> => {
      isStopping = true;
      if (this.#running.has(process)) process.kill("SIGTERM");
      await exited;
      this.#failure.signal.throwIfAborted();
    };
    await process.stdin.close();
    const url = `${args.includes("--cert-dir") ? "https" : "http"}://${http}`;
    await this.untilResponse(`${url}/readyz`, /ok/);
    return { url, raftAddress, stop };
  }

  /** Sends a request, which must succeed with a body that matches. */
  async request(url: string, expected: RegExp, init: RequestInit = {}): Promise<string> {
    const response = await fetch(url, {
      ...init,
      ...this.#client && { client: this.#client },
      headers: { authorization: this.#authorization, ...init.headers },
      signal: this.#failure.signal,
    });
    const text = await response.text();
    if (response.ok && expected.test(text)) return text;
    throw new Error(`${url} returned ${response.status} ${text.slice(0, 200)}, not ${expected}`);
  }

  untilResponse(url: string, expected: RegExp): Promise<void> {
    return this.until(() => this.request(url, expected));
  }

  /** Waits until the stand-in has had a request with such a path. */
  untilServed(path: RegExp): Promise<void> {
    return this.until(() => {
      if (!this.#servedPaths.values().some((each) => path.test(each))) {
        throw new Error(`no request for ${path}`);
      }
    });
  }

  /** Repeats a check that throws, until a node exits or the time is up. */
  async until(check: () => unknown): Promise<void> {
    const { signal } = this.#failure;
    let last = "";
    while (!signal.aborted) {
      try {
        return void await check();
      } catch (error) {
        if (!signal.aborted) last = `; before that: ${messageOf(error)}`;
      }
      await new Promise((resolve) => setTimeout(resolve, POLL_MS));
    }
    throw new Error(messageOf(signal.reason) + last);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    clearTimeout(this.#timer);
    this.#failure.abort();
    await Promise.all(this.#running.values());
    this.#client?.close();
    await this.#service.shutdown();
    for (const path of [this.folder, this.libraryFolder]) {
      await Deno.remove(path, { recursive: true });
    }
  }

  #spawn(args: readonly string[]): {
    readonly process: Deno.ChildProcess;
    readonly ended: Promise<{ code: number; stdout: string; stderr: string }>;
  } {
    this.#failure.signal.throwIfAborted();
    const inherited = Object.entries(Deno.env.toObject()).filter(([name]) =>
      !USER_SETTINGS.test(name)
    );
    const service = `http://${this.serviceAddress}`;
    const [program = "", ...words] = [...this.target.emulator, this.#executable, ...args];
    const process = new Deno.Command(program, {
      ...{ args: words, cwd: this.folder, clearEnv: true },
      ...{ stdin: "piped", stdout: "piped", stderr: "piped" },
      env: {
        ...Object.fromEntries(inherited),
        ...{ TMPDIR: this.libraryFolder, NO_COLOR: "1" },
        ...{ STORAGE_EMULATOR_HOST: service, AWS_ENDPOINT_URL: service, AWS_REGION: "none" },
        ...{ AWS_CONFIG_FILE: "/dev/null", AWS_SHARED_CREDENTIALS_FILE: "aws.ini" },
        AWS_EC2_METADATA_DISABLED: "true",
      },
    }).spawn();
    const texts = [process.stdout, process.stderr].map((each) => new Response(each).text());
    const ended = process.status.then(async ({ code }) => {
      this.#running.delete(process);
      const [stdout = "", stderr = ""] = await Promise.all(texts);
      return { code, stdout, stderr };
    });
    this.#running.set(process, ended);
    return { process, ended };
  }
}

/** For HTTP and Raft. */
function freeAddresses(): readonly [string, string] {
  using http = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  using raft = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  return [`127.0.0.1:${http.addr.port}`, `127.0.0.1:${raft.addr.port}`];
}
