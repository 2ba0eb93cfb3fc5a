/**
 * Decides whether each migration runs with foreign keys on. A file is one transaction, in which that
 * cannot change, while its tool may change it between statements, and may not be known for certain.
 *
 * Invariant: a statement that may set off a key's action runs as under every possible tool, or the
 * run is refused. For other statements keys are only a check, which key_violations.ts makes anyway.
 */
import { firstKeyword, firstTokens } from "../../../base/sql_text/statements.ts";
import { unquote } from "../../../base/sql_text/tokenizer.ts";
import { isTrue } from "../../../state_machine/sql/connection_settings.ts";
import { ClientError } from "../../client/client_error.ts";
import type { DatabaseState } from "../database_state.ts";
import { type Layouts, namesOf } from "../layouts/layout_choice.ts";
import { type KeyMode, type Layout, PLAIN } from "../layouts/layouts.ts";
import type { MigrationStatement } from "../migration_script.ts";
import { KeyActions } from "./key_actions.ts";
import { nameAt, restoresRows } from "./table_writes.ts";

export interface KeyOptions {
  readonly layouts: Layouts;
  /** Whether `--layout` was given. */
  readonly isNamed: boolean;
  /** `--foreign-keys`, if given. */
  readonly foreignKeys: boolean | undefined;
  readonly isDry: boolean;
  readonly database: DatabaseState;
  readonly note: (text: string) => void;
}

/** The statements that may set off a key's action. */
export type Cascades = ReadonlySet<MigrationStatement>;

export interface KeyPlan {
  readonly keys: KeyMode;
  readonly cascades: Cascades;
}

/** The connection of one possible tool. */
interface Reading {
  readonly layout: Layout;
  readonly initial: KeyMode;
  /** Whether `PRAGMA foreign_keys=OFF` acts even in a transaction, as its author meant it to. */
  readonly obeysOff: boolean;
  /** Whether a pragma lasts into the next file, as when the tool applies both in one run. */
  readonly persists: boolean;
  mode: KeyMode;
}

export class KeyModes {
  readonly #options: KeyOptions;
  readonly #readings: readonly Reading[];
  readonly #actions: KeyActions;

  constructor(options: KeyOptions) {
    this.#options = options;
    this.#readings = readingsOf(options);
    this.#actions = new KeyActions(options.database);
  }

  /**
   * Call for each pending file, in order.
   * @param scripts its statements in each layout, which differ only in `isInTransaction`.
   * @throws {ClientError}
   */
  next(path: string, scripts: ReadonlyMap<Layout, readonly MigrationStatement[]>): KeyPlan {
    const { layouts, isNamed, foreignKeys, isDry, note } = this.#options;
    const statements = scripts.get(layouts[0]) ?? [];
    // A file that saves rows and puts them back may count on a tool that ignores its pragma.
    const isDoubtful = !isNamed && foreignKeys === undefined && restoresRows(statements);
    const ignoring = isDoubtful ? this.#readings.map((each) => ({ ...each, obeysOff: false })) : [];
    const states = [...this.#readings, ...ignoring].map((each) =>
      follow(each, scripts.get(each.layout) ?? [])
    );
    let modes: readonly KeyMode[] = states.flat().every((isOn) => isOn)
      ? ["on"]
      : ["off", "on except for DROP", "on"];
    let requested: KeyMode | undefined;
    const cascades = new Set<MigrationStatement>();
    for (const [index, statement] of statements.entries()) {
      const { sql, line } = statement;
      requested = pragmaOf(sql) ?? requested;
      const child = this.#actions.follow(sql);
      if (child === undefined) continue;
      const isOn = states[0]?.[index];
      const effect =
        `${path}:${line}: with foreign keys on, this may also change the table ${child}`;
      if (states.some((each) => each[index] !== isOn)) throw this.#ambiguity(effect);
      if (isOn && requested === "off") {
        note(`${effect}; as in ${namesOf(layouts)}, the pragma does not turn them off`);
      } else if (isOn && isDry && firstKeyword(sql) === "DROP" && !restoresRows(statements)) {
        note(effect);
      }
      if (isOn) cascades.add(statement);
      modes = modes.filter((mode) => isOnFor(mode, sql) === isOn);
      if (modes.length > 0) continue;
      throw new ClientError(
        `${effect}, and one transaction cannot have them both on and off; split the file into two migrations at its PRAGMA foreign_keys`,
      );
    }
    return { keys: modes[0] ?? "off", cascades };
  }

  #ambiguity(effect: string): ClientError {
    const { layouts, isNamed } = this.#options;
    const layout = isNamed ? "" : `--layout ${namesOf(layouts)}, or else `;
    return new ClientError(
      `${effect}, and it is unclear whether the file expects that; pass ${layout}--foreign-keys=true or false. ` +
        "Dropping a parent table with them on deletes or detaches its children: add --dry-run to see whether a choice does",
    );
  }
}

function readingsOf({ layouts, isNamed, foreignKeys }: KeyOptions): Reading[] {
  if (foreignKeys !== undefined) {
    const initial = foreignKeys ? "on" : "off";
    return [{ layout: layouts[0], initial, mode: initial, obeysOff: true, persists: false }];
  }
  return layouts.flatMap((layout) => {
    const modes = isNamed ? layout.keys.slice(0, 1) : layout.keys;
    // The quirks of a tool count only if the folder is certainly that tool's.
    const isCertain = layouts.length === 1 && modes.length === 1 && layout !== PLAIN;
    return modes.flatMap((initial) => {
      const asWritten = { layout, initial, mode: initial, obeysOff: true, persists: false };
      const asTool = { ...asWritten, obeysOff: false, persists: true };
      if (!isCertain) return [asWritten];
      return isNamed ? [asTool] : [asWritten, asTool];
    });
  });
}

/** @returns whether keys are on for each statement of a file. */
function follow(reading: Reading, statements: readonly MigrationStatement[]): boolean[] {
  if (!reading.persists) reading.mode = reading.initial;
  let actual = reading.mode;
  return statements.map(({ sql, isInTransaction }) => {
    const requested = pragmaOf(sql);
    if (requested !== undefined) {
      if (!isInTransaction) actual = requested;
      reading.mode = requested === "off" && reading.obeysOff ? "off" : actual;
    }
    return isOnFor(reading.mode, sql);
  });
}

function isOnFor(mode: KeyMode, sql: string): boolean {
  return mode === "on" || mode === "on except for DROP" && firstKeyword(sql) !== "DROP";
}

/** The value that the statement gives to `foreign_keys`, if any. */
function pragmaOf(sql: string): KeyMode | undefined {
  if (firstKeyword(sql) !== "PRAGMA") return undefined;
  const tokens = firstTokens(sql, 6);
  const { name, end } = nameAt(tokens, 1);
  const value = tokens[end + 1];
  if (name !== "foreign_keys" || value === undefined) return undefined;
  return isTrue(unquote(value.text)) ? "on" : "off";
}
