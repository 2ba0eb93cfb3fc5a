/** Parses the arguments of dot commands: words, quoted words and file names. */
import { homedir } from "node:os";
import { ClientError } from "../client/client_error.ts";

const ARGUMENT = /"([^"]*)"(?=\s|$)|'([^']*)'(?=\s|$)|\S+/g;

/**
 * Splits `text` at whitespace. An argument in single or double quotes may contain whitespace, and
 * loses its quotes. Backslashes and quotes inside a word are ordinary characters.
 * @throws {ClientError} for a quote that is not closed.
 */
export function splitArguments(text: string): string[] {
  return [...text.matchAll(ARGUMENT)].map(([word, double, single]) => {
    const quoted = double ?? single;
    if (quoted === undefined && /^["']/.test(word)) {
      throw new ClientError(`missing closing quote in ${text}`);
    }
    return quoted ?? word;
  });
}

/** Replaces the `~` of a leading `~/` with the user's home directory. */
export function expandHome(path: string): string {
  return path.startsWith("~/") ? homedir() + path.slice(1) : path;
}

/** Parses the argument of a command that takes one value. Spaces in it need no quotes. */
export function singleArgument(text: string): string {
  if (!/^["']/.test(text)) return text;
  const [value = "", ...rest] = splitArguments(text);
  if (rest.length > 0) throw new ClientError(`unexpected argument: ${rest.join(" ")}`);
  return value;
}

/** Like `singleArgument`, for a file name. */
export function fileArgument(text: string): string {
  return expandHome(singleArgument(text));
}
