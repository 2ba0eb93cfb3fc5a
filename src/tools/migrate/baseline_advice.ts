/** Advice to pass `--baseline`, which records every pending file up to the one that it names. */
import { shellWord } from "../../base/messages/shell_word.ts";
import { ClientError } from "../client/client_error.ts";
import type { Migration } from "./migration_folder.ts";

/** Its advice holds for one database only. In another, the same flag may skip more files. */
export class BaselineError extends ClientError {}

/**
 * Refuses a file that the user may want to record without running it.
 * @param advice gets the flag for that, and is used only once no earlier file is pending.
 */
export function skipRefusal(
  migration: Migration,
  pending: readonly Migration[],
  { problem, advice }: { readonly problem: string; readonly advice: (flag: string) => string },
): ClientError {
  const { name, path } = migration;
  const previous = pending[pending.indexOf(migration) - 1];
  if (previous === undefined) {
    return new BaselineError(`${path} ${problem}; ${advice(`--baseline=${shellWord(name)}`)}`);
  }
  const flag = `--to=${shellWord(previous.name)}`;
  return new ClientError(
    `${path} ${problem}; first apply the files before it with ${flag} and then run this again`,
  );
}
