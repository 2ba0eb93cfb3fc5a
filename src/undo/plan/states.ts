/** The three states that an undo compares: before the write, after it, and now. */
import { OperatingError } from "../../base/errors.ts";
import { Connection } from "../../sqlite/connection.ts";
import type { Library } from "../../sqlite/library.ts";
import { installDeterministicMath } from "../../state_machine/determinism/deterministic_functions.ts";

/** The names of the earlier states within the connection `now`. */
export const BEFORE = "state_before";
export const AFTER = "state_after";

export type StatePaths = Readonly<Record<"before" | "after" | "now", string>>;

/** `now` is in a transaction that never commits. */
export type States = Readonly<Record<keyof StatePaths, Connection>>;

export function openStates(library: Library, paths: StatePaths): States & Disposable {
  using stack = new DisposableStack();
  const open = (path: string): Connection => {
    const connection = stack.use(Connection.open(library, { path, mode: "readwrite" }));
    installDeterministicMath(connection);
    connection.exec("PRAGMA synchronous=OFF; PRAGMA temp_store=FILE; PRAGMA foreign_keys=OFF");
    return connection;
  };
  const [before, after, now] = [open(paths.before), open(paths.after), open(paths.now)];
  now.query(`ATTACH ? AS ${BEFORE}`, paths.before);
  now.query(`ATTACH ? AS ${AFTER}`, paths.after);
  now.exec("BEGIN");
  return Object.assign(stack.move(), { before, after, now });
}

export function countOf(connection: Connection, select: string): number {
  return Number(connection.query(`SELECT count(*) FROM (${select})`)[0]?.[0]);
}

export function hasRows(connection: Connection, select: string): boolean {
  return connection.query(`${select} LIMIT 1`).length > 0;
}

/** SQLite ignores the case of ASCII letters only. */
export function isSameName(one: string, other: string): boolean {
  const fold = (name: string): string => name.replace(/[A-Z]+/g, (text) => text.toLowerCase());
  return one.length === other.length && fold(one) === fold(other);
}

/** The write cannot be undone, with or without its conflicts. */
export function refusal(reason: string): OperatingError {
  return new OperatingError("conflict", reason);
}
