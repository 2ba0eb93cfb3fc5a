/**
 * A Unix datagram socket like the one that systemd opens for a service. python3 does the listening,
 * because Deno needs an unstable flag for it, and passes on each datagram as one line.
 */
import { linesOf } from "../../../src/base/formats/text_lines.ts";
import { findMissingProgram } from "../toolchains.ts";

const LISTENER = `
import json, socket, sys
name = sys.argv[1]
s = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
s.bind("\\0" + name[1:] if name.startswith("@") else name)
print(json.dumps(""), flush=True)
while True:
    print(json.dumps(s.recv(65536).decode()), flush=True)
`;

/** The reason to skip a test that needs a `NotifySocket`, if there is one. */
export function reasonAgainstListener(): string | undefined {
  return findMissingProgram("python3 --version");
}

/** A listening socket; disposing of it ends its process. */
export class NotifySocket implements AsyncDisposable {
  /** For NOTIFY_SOCKET. */
  readonly name: string;
  readonly #process: Deno.ChildProcess;
  readonly #lines: AsyncIterator<string>;

  constructor(name: string) {
    this.name = name;
    this.#process = new Deno.Command("python3", {
      args: ["-c", LISTENER, name],
      stdin: "null",
      stdout: "piped",
      stderr: "inherit",
    }).spawn();
    this.#lines = linesOf(this.#process.stdout);
  }

  /** Listens on a path, or on an abstract name, which begins with `@`. */
  static async open(name: string): Promise<NotifySocket> {
    const listener = new NotifySocket(name);
    await listener.next();
    return listener;
  }

  /** Waits for the next datagram. */
  async next(): Promise<string> {
    const { value } = await this.#lines.next();
    return JSON.parse(value);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#process.kill("SIGKILL");
    await this.#process.status;
    await this.#lines.return?.();
  }
}
