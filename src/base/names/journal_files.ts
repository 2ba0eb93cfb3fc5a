/**
 * The files beside an SQLite database that are part of it. SQLite applies one that it finds, even if
 * the database has been replaced since.
 */

export function journalPaths(database: string): readonly string[] {
  return [`${database}-wal`, `${database}-journal`];
}

/** Why no file may be saved beside `journal`. */
export function staleJournalText(journal: string): string {
  return `${journal} exists, and SQLite would apply it to the new file; delete it or choose another name`;
}
