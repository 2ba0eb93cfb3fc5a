/** Checks for journals (base/names/journal_files.ts) beside a database file that a user names. */
import { existsSync } from "node:fs";
import { journalPaths, staleJournalText } from "../../names/journal_files.ts";

/** @throws {Error} if a database that is saved at `path` could open as another one. */
export function assertNoJournal(path: string): void {
  const [journal] = journalsOf(path);
  if (journal !== undefined) throw new Error(staleJournalText(journal));
}

/**
 * Why the file at `path` is not the whole database; undefined if it is. If the file is in use, or was
 * during a crash, a journal holds its latest commits or the data to roll back a partial transaction.
 */
export function incompleteReason(path: string): string | undefined {
  const journal = journalsOf(path).find((each) => Deno.statSync(each).size > 0);
  return journal &&
    `${journal} is part of the database and would not be restored; restore a copy made with: sqlite3 ${path} ".backup COPY"`;
}

/** SQLite looks beside the target of a link. */
function journalsOf(path: string): readonly string[] {
  const isLink = existsSync(path) && Deno.lstatSync(path).isSymlink && Deno.statSync(path).isFile &&
    Deno.statSync(path).nlink !== 0;
  return journalPaths(isLink ? Deno.realPathSync(path) : path).filter((each) => existsSync(each));
}
