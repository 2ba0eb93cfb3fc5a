/** Runs the commands of a page of the manual, with loopback addresses for its hosts. */
import { strictEqual } from "node:assert";
import { cpSync } from "node:fs";
import { shellWord } from "../../../src/base/messages/shell_word.ts";
import { readPage } from "../../lint/readme_examples.ts";
import { dustCommand, freePort, type Outcome } from "../../support/process.ts";

export const PASSWORD = "correct horse";
export const HOSTS = { a: "127.0.0.2", b: "127.0.0.3", c: "localhost", d: "127.0.0.4" } as const;
export const [HTTP_PORT, RAFT_PORT] = [freePort(), freePort()];

/** The text of a page's `sh` blocks, in order. */
export function blocksOf(page: string): readonly string[] {
  return [...readPage(page).matchAll(/^```sh\n(.*?)\n```/gms)].map(([, block = ""]) => block);
}

/** Their commands, each with its here-document, with this test's hosts and ports. */
export function commandsOf(page: string): readonly string[] {
  return blocksOf(page)
    .flatMap((block) => block.replace(/ \\\n\s*/g, " ").match(/.*<<EOF\n[^]*?\nEOF|.+/g) ?? [])
    .map((command) =>
      withPorts(command)
        .replace(/\b([a-d])\.example/g, (_, name: keyof typeof HOSTS) => HOSTS[name])
    );
}

export function withPorts(command: string): string {
  return command.replaceAll(":4001", `:${HTTP_PORT}`).replaceAll(":4002", `:${RAFT_PORT}`);
}

/** Starts a command line in a shell, which it replaces, so that a signal reaches the command. */
export function spawn(command: string, cwd: string): Deno.ChildProcess {
  const line = command.replace(
    /(?<=^|^env .* )dust(?= )/,
    () => dustCommand().map(shellWord).join(" "),
  );
  return new Deno.Command("sh", {
    args: ["-c", `exec ${line}`],
    cwd,
    // The in-memory databases go away with the test's folder.
    env: { DUST_RAM_DIR: cwd },
    // Without a controlling terminal, curl reads its password from standard input.
    detached: true,
    ...{ stdin: "piped", stdout: "piped", stderr: "piped" },
  }).spawn();
}

export async function outcomeOf(process: Deno.ChildProcess, input = ""): Promise<Outcome> {
  await ReadableStream.from(input === "" ? [] : [new TextEncoder().encode(input)])
    .pipeTo(process.stdin);
  const { code, stdout, stderr } = await process.output();
  const decoder = new TextDecoder();
  return { code, stdout: decoder.decode(stdout), stderr: decoder.decode(stderr) };
}

/** The operator's folder, and one folder for each machine inside it. */
export class Site implements AsyncDisposable {
  readonly folder = Deno.makeTempDirSync({ prefix: "dust-secure-" });
  readonly #nodes = new Map<Deno.ChildProcess, Promise<Outcome>>();
  readonly #ended = new Set<Deno.ChildProcess>();

  /** @returns the standard output of a command that must succeed. */
  async run(command: string, input?: string): Promise<string> {
    const { code, stdout, stderr } = await outcomeOf(spawn(command, this.folder), input);
    strictEqual(code, 0, `${command}\n${stderr}`);
    return stdout;
  }

  /** Copies the files that the command names to a new machine, and runs it there. */
  start(command: string): Promise<Outcome> {
    const machine = Deno.makeTempDirSync({ dir: this.folder });
    for (const path of ["users.json", /(?:--cert-dir |CERT_DIR=)(\S+)/.exec(command)?.[1]]) {
      cpSync(`${this.folder}/${path}`, `${machine}/${path}`, { recursive: true });
    }
    const process = spawn(command, machine);
    const outcome = outcomeOf(process).finally(() => this.#ended.add(process));
    this.#nodes.set(process, outcome);
    return outcome;
  }

  /** Kills the nodes that still run. @returns the logs of all. */
  async stop(): Promise<string> {
    for (const node of this.#nodes.keys()) if (!this.#ended.has(node)) node.kill("SIGKILL");
    return (await Promise.all(this.#nodes.values())).map(({ stderr }) => stderr).join("");
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stop();
    Deno.removeSync(this.folder, { recursive: true });
  }
}
