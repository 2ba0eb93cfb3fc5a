/** The dialog that edits a cell, adds a row or deletes one. It first shows the SQL and its effects. */
import type { ComponentChildren, VNode } from "preact";
import { useEffect, useMemo, useState } from "preact/hooks";
import { readEffects } from "../api/effects.ts";
import { Write } from "../api/write.ts";
import { Confirm } from "../parts/confirm.tsx";
import { Grid } from "../parts/grid.tsx";
import { useLoaded } from "../parts/hooks.ts";
import { ErrorText } from "../parts/notices.tsx";
import { withLineEndingsOf, withLineFeeds } from "../sql/edited_text.ts";
import {
  type Column,
  deleteSql,
  inputLiteral,
  insertSql,
  type Table,
  updateSql,
} from "../sql/table_sql.ts";
import { typeChangeOf } from "../sql/type_change.ts";
import { textOf, type Value } from "../sql/values.ts";

/** Of longer SQL, the dialog shows the start and the end. */
const SHOWN_CHARACTERS_MAX = 20_000;

const NOT_ADDED = "No row was added: a trigger or a conflict clause has ignored it";
const NOT_CHANGED = "Nothing was done. The row has changed or was deleted since it was read, " +
  "or a trigger or a conflict clause has ignored this. Go back to see the current rows";

export type Change =
  & { readonly table: Table }
  & (
    | { readonly kind: "add" }
    | { readonly kind: "delete"; readonly row: readonly Value[] }
    | {
      readonly kind: "edit";
      readonly row: readonly Value[];
      readonly column: Column;
      readonly old: Value;
    }
  );

export function ChangeDialog({ change, onDone, onClose }: {
  readonly change: Change;
  /** Called after each attempt, since even a failed one may have changed the rows. */
  readonly onDone: () => void;
  readonly onClose: () => void;
}): VNode {
  const { table } = change;
  const [inputs, setInputs] = useState<readonly string[]>(table.columns.map(() => ""));
  /** Undefined until the user has changed the cell; null for NULL. */
  const [input, setInput] = useState<string | null>();
  const { value: effects, error } = useLoaded(
    async () => change.kind === "add" ? [] : await readEffects(change),
    [change],
  );
  const isChecked = effects !== undefined || error !== undefined;
  const write = useMemo(() => new Write(), [change]);
  const data = useMemo(() => ({
    columns: table.columns.map(({ name }) => name),
    rows: change.kind === "add" ? [] : [change.row],
  }), [change]);
  // An Enter before the check has ended takes effect then, unless there is something to read first.
  const [enteredForm, setEnteredForm] = useState<HTMLFormElement | null>(null);
  useEffect(() => {
    if (effects?.length === 0) enteredForm?.requestSubmit();
  }, [effects]);
  const onKeyDown = (event: KeyboardEvent & { currentTarget: HTMLTextAreaElement }): void => {
    if (event.key !== "Enter" || event.shiftKey || event.isComposing) return;
    event.preventDefault();
    if (event.repeat) return;
    if (isChecked) event.currentTarget.form?.requestSubmit();
    else setEnteredForm(event.currentTarget.form);
  };
  /** `sql` is undefined while there is nothing to change. */
  const dialog = (title: string, sql: string | undefined, fields?: ComponentChildren): VNode => {
    const run = async (): Promise<void> => {
      if (sql === undefined) return;
      const changedRows = await write.execute(sql).finally(onDone);
      if (changedRows === 0) throw new Error(change.kind === "add" ? NOT_ADDED : NOT_CHANGED);
    };
    return (
      <Confirm title={title} verb="Run" action={run} isReady={isChecked} onClose={onClose}>
        {fields}
        {change.kind !== "add" && <Grid data={data} label="The row" />}
        <pre aria-label="SQL to run">{shortened(sql ?? "-- The value is unchanged.")}</pre>
        <ErrorText text={error && `Cannot check what else this changes: ${error}`} />
        {change.kind === "delete" && !error && !effects?.length && (
          <p role="status">
            {isChecked ? "No other rows are affected." : "Checking what else this changes…"}
          </p>
        )}
        {!!effects?.length && (
          <ul class="notice warning" aria-label="Other effects">
            {effects.map((text) => <li key={text}>{text}</li>)}
          </ul>
        )}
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
    const consents = table.columns.map((column, at) =>
      inputs[at] && consent(typeChangeOf(inputs[at], column))
    );
    return dialog("Add a row", insertSql(table, inputs), <>{fields}{consents}</>);
  }
  const { row, column, old } = change;
  const oldText = old.type === "null" ? null : textOf(old);
  const oldInput = oldText && withLineFeeds(oldText);
  const text = input === undefined ? oldInput : input;
  const literal = (): string =>
    text === null ? "NULL" : inputLiteral(withLineEndingsOf(oldText ?? "", text), column, old);
  return dialog(
    `Edit ${column.name}`,
    text === oldInput ? undefined : updateSql(table, { row, column, literal: literal() }),
    <>
      <textarea
        aria-label="Value"
        rows={Math.min(12, 2 + (oldInput ?? "").split("\n").length)}
        value={text ?? ""}
        onInput={({ currentTarget }) => (setInput(currentTarget.value), setEnteredForm(null))}
        onKeyDown={onKeyDown}
      />
      <small>Enter runs, Shift+Enter adds a line</small>
      <label class="bar">
        <input
          type="checkbox"
          checked={text === null}
          onChange={({ currentTarget }) => setInput(currentTarget.checked ? null : oldInput ?? "")}
        />
        NULL
      </label>
      {text !== null && text !== oldInput && consent(typeChangeOf(text, column, old))}
    </>,
  );
}

/** The browser submits the form only once this box is checked. */
function consent(text: string | undefined): VNode | undefined {
  return text === undefined ? undefined : (
    <label key={text} class="notice warning bar">
      <input type="checkbox" required /> {text}
    </label>
  );
}

function shortened(sql: string): string {
  const half = SHOWN_CHARACTERS_MAX / 2;
  return sql.length <= SHOWN_CHARACTERS_MAX ? sql : `${sql.slice(0, half)} … ${sql.slice(-half)}`;
}
