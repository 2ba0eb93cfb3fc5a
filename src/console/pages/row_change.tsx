/** The dialog that edits a cell, adds a row or deletes one. It shows the SQL before it runs it. */
import type { ComponentChildren, VNode } from "preact";
import { useState } from "preact/hooks";
import { query } from "../api/connection.ts";
import { Confirm } from "../parts/confirm.tsx";
import {
  type Column,
  deleteSql,
  inputLiteral,
  insertSql,
  type Table,
  updateSql,
} from "../sql/table_sql.ts";
import { literalOf, textOf, type Value } from "../sql/values.ts";

export type Change =
  & { readonly table: Table }
  & (
    | { readonly kind: "add" }
    | { readonly kind: "delete"; readonly row: readonly Value[] }
    | {
      readonly kind: "edit";
      readonly row: readonly Value[];
      readonly column: Column;
      readonly old: Value | undefined;
    }
  );

export function ChangeDialog({ change, onDone, onClose }: {
  readonly change: Change;
  readonly onDone: () => void;
  readonly onClose: () => void;
}): VNode {
  const { table } = change;
  const [inputs, setInputs] = useState<readonly string[]>(table.columns.map(() => ""));
  /** Undefined until the user has changed the cell; null for NULL. */
  const [input, setInput] = useState<string | null>();
  const dialog = (title: string, sql: string, fields?: ComponentChildren): VNode => {
    const run = async (): Promise<void> => {
      const { changedRows } = await query(sql);
      onDone();
      if (changedRows === 0) throw new Error("No row was changed: it may no longer exist");
    };
    return (
      <Confirm title={title} verb="Run" action={run} onClose={onClose}>
        {fields}
        <pre aria-label="SQL to run">{sql}</pre>
      </Confirm>
    );
  };
  if (change.kind === "delete") return dialog("Delete this row?", deleteSql(table, change.row));
  if (change.kind === "add") {
    const fields = table.columns.map(({ name, type, defaultValue, isGenerated }, at) =>
      !isGenerated && (
        <label key={name}>
          <span>
            {name} <small>{type}</small>
          </span>
          <input
            aria-label={name}
            placeholder={defaultValue ?? "NULL"}
            onInput={({ currentTarget }) => setInputs(inputs.with(at, currentTarget.value))}
          />
        </label>
      )
    );
    return dialog("Add a row", insertSql(table, inputs), fields);
  }
  const { row, column, old } = change;
  const oldText = old?.type === "null" ? null : textOf(old);
  const text = input === undefined ? oldText : input;
  const changed = typeof input === "string" ? inputLiteral(input, column, old) : "NULL";
  const literal = input === undefined ? literalOf(old) : changed;
  return dialog(
    `Edit ${column.name}`,
    updateSql(table, { row, column, literal }),
    <>
      <textarea
        aria-label="Value"
        rows={3}
        value={text ?? ""}
        onInput={({ currentTarget }) => setInput(currentTarget.value)}
      />
      <label class="bar">
        <input
          type="checkbox"
          checked={text === null}
          onChange={({ currentTarget }) => setInput(currentTarget.checked ? null : oldText ?? "")}
        />
        NULL
      </label>
    </>,
  );
}
