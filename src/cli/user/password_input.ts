/**
 * Reads a new password: twice and without echo at a terminal, otherwise as one line of standard
 * input. No error message quotes it.
 */
import { FatalError } from "../../base/errors/errors.ts";
import { print } from "../print.ts";

/** bcrypt ignores the bytes after these. */
const PASSWORD_BYTES_MAX = 72;
const INPUT_BYTES_MAX = 4096;

/** The status of a process killed by SIGINT. */
const EXIT_INTERRUPTED = 130;

const RAW = true;
const KEYS = { interrupt: "\x03", endOfInput: "\x04", eraseLine: "\x15" } as const;

/** @throws {FatalError} (1) if the password is unusable. */
export function readPassword(name: string): string {
  if (!Deno.stdin.isTerminal()) return checked([...characters()].join("").replace(/\r?\n$/, ""));
  // Echo stays off between the prompts, in case both answers are pasted at once.
  Deno.stdin.setRaw(RAW);
  try {
    const keys = characters();
    const password = checked(ask(`Password for ${name}: `, keys));
    if (ask("The same password again: ", keys) !== password) throw refuse("the two entries differ");
    return password;
  } finally {
    Deno.stdin.setRaw(!RAW);
  }
}

function ask(prompt: string, keys: Iterator<string, void>): string {
  print(Deno.stderr, prompt);
  let typed: string[] = [];
  for (;;) {
    const key = keys.next().value ?? KEYS.endOfInput;
    if (key === "\r" || key === "\n") break;
    if (key === KEYS.interrupt || key === KEYS.endOfInput) {
      Deno.stdin.setRaw(!RAW);
      Deno.exit(print(Deno.stderr, "\nCanceled; nothing was changed\n", EXIT_INTERRUPTED));
    }
    if (key === "\x7f" || key === "\b") typed.pop();
    else if (key === KEYS.eraseLine) typed = [];
    else typed.push(key);
  }
  print(Deno.stderr, "\n");
  return typed.join("");
}

/** Yields the characters of standard input as they arrive. */
function* characters(): Generator<string, void> {
  const decoder = new TextDecoder();
  const bytes = new Uint8Array(INPUT_BYTES_MAX);
  for (let total = 0; total < INPUT_BYTES_MAX;) {
    const size = Deno.stdin.readSync(bytes);
    yield* decoder.decode(bytes.subarray(0, size ?? 0), { stream: size !== null });
    if (size === null) return;
    total += size;
  }
}

function checked(password: string): string {
  if (password === "") throw refuse("it is empty; type it at a terminal, or pipe it in");
  if (password.includes("\ufffd")) throw refuse("it is not UTF-8 text");
  if (/\p{Cc}/u.test(password)) throw refuse("it must be one line without control characters");
  if (new TextEncoder().encode(password).length > PASSWORD_BYTES_MAX) {
    throw refuse(`bcrypt allows at most ${PASSWORD_BYTES_MAX} bytes`);
  }
  return password;
}

function refuse(reason: string): FatalError {
  return new FatalError(1, `Cannot use the password: ${reason}`);
}
