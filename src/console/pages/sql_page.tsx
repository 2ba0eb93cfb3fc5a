/** The SQL page: the editor, its transaction, the results and the history. */
// deno-lint-ignore-file no-boolean-literal-for-arguments -- hooks take their state as an argument.
import type { EditorView } from "@codemirror/view";
import type { VNode } from "preact";
import { useRef, useState } from "preact/hooks";
import { messageOf } from "../../base/errors/errors.ts";
import type { Connection } from "../api/connection.ts";
import { ignoreSecondClick } from "../parts/double_click.ts";
import { appendSql, Editor, textToRun } from "../parts/editor.tsx";
import { readStored, storageKey, store } from "../parts/hooks.ts";
import { counted, ErrorText, Needs } from "../parts/notices.tsx";
import { splitStatements, type Statement } from "../sql/statements.ts";
import type { PageProps } from "./page.ts";
import { type Outcome, OutcomeView } from "./sql_outcome.tsx";

const HISTORY_MAX = 100;
const HISTORY_CHARACTERS_MAX = 20_000;
/** Of a longer script, only the last results are shown. */
const OUTCOMES_MAX = 50;
const NO_TABLES = [] as const;

export function SqlPage(props: PageProps & { readonly connection: Connection }): VNode {
  const { connection, schema, session, transaction, onChanged } = props;
  const historyKey = storageKey("history", session);
  const view = useRef<EditorView>(null);
  const [hasSelection, setHasSelection] = useState(false);
  const [running, setRunning] = useState<AbortController>();
  const [outcomes, setOutcomes] = useState<readonly Outcome[]>([]);
  const [skippedCount, setSkippedCount] = useState(0);
  const [history, setHistory] = useState(() => readHistory(historyKey));
  if (!props.may("query")) return <Needs permission="query" />;

  const run = async (statements: readonly Statement[]): Promise<void> => {
    if (running !== undefined || statements.length === 0) return;
    const cancel = new AbortController();
    const done: Outcome[] = [];
    setRunning(cancel);
    for (const statement of statements) {
      const startedMs = performance.now();
      try {
        const result = await connection.run(statement, cancel.signal);
        done.push({ statement, result, durationMs: performance.now() - startedMs });
      } catch (error) {
        done.push({ statement, error: messageOf(error) });
        break;
      }
    }
    setOutcomes(done);
    setSkippedCount(statements.length - done.length);
    setRunning(undefined);
    if (done.some(({ statement }) => !/^(SELECT|EXPLAIN)\b/.test(statement.head))) onChanged();
  };
  const editorText = (): string => view.current ? textToRun(view.current).trim() : "";
  const runEditor = (): Promise<void> => {
    const text = editorText();
    if (text !== "" && text.length <= HISTORY_CHARACTERS_MAX) {
      // Read again, because another tab may have added to it.
      const next = [text, ...readHistory(historyKey).filter((each) => each !== text)].slice(
        0,
        HISTORY_MAX,
      );
      store(historyKey, next);
      setHistory(next);
    }
    return run(splitStatements(text));
  };
  const explain = (): Promise<void> =>
    run(
      splitStatements(editorText()).flatMap(({ sql, head }) =>
        splitStatements(head.startsWith("EXPLAIN ") ? sql : `EXPLAIN QUERY PLAN ${sql}`)
      ),
    );
  const control = (label: string, sql: string): VNode => (
    <button
      type="button"
      disabled={!!running}
      onClick={() => run(splitStatements(sql))}
    >
      {label}
    </button>
  );
  const hiddenCount = Math.max(0, outcomes.length - OUTCOMES_MAX);
  return (
    <div class="split">
      <div>
        <Editor
          view={view}
          draftKey={storageKey("draft", session)}
          tables={schema.value ?? NO_TABLES}
          onRun={runEditor}
          onSelection={(state) => setHasSelection(state.hasSelection)}
        />
        <div class="bar" onClickCapture={ignoreSecondClick}>
          <button type="button" class="primary" aria-disabled={!!running} onClick={runEditor}>
            {hasSelection ? "Run selection" : "Run"}
          </button>
          <button type="button" aria-disabled={!!running} onClick={explain}>Query plan</button>
          {transaction === "none" && control("Begin", "BEGIN")}
          {transaction === "open" && control("Commit", "COMMIT")}
          {transaction !== "none" && control("Roll back", "ROLLBACK")}
          {running && <button type="button" onClick={() => running.abort()}>Cancel</button>}
          <small>{running ? "Running…" : "Ctrl+Enter runs, Ctrl+Space completes"}</small>
        </div>
        <section aria-label="Results" aria-busy={!!running} class={running ? "stale" : ""}>
          {outcomes.length > 1 && outcomes.some((each) => "error" in each) && (
            <ErrorText text={`Statement ${outcomes.length} failed. Its error is at the end.`} />
          )}
          {hiddenCount > 0 && <p>{counted(hiddenCount, "earlier statement")} succeeded.</p>}
          {outcomes.slice(hiddenCount).map((each) => <OutcomeView key={each} outcome={each} />)}
          {skippedCount > 0 && <p>{counted(skippedCount, "later statement")} did not run.</p>}
        </section>
      </div>
      <aside aria-label="History">
        <div class="bar">
          <h2>History of {session.database}</h2>
          {history.length > 0 && (
            <button type="button" onClick={() => (store(historyKey, []), setHistory([]))}>
              Clear
            </button>
          )}
        </div>
        {history.map((text) => (
          <button
            key={text}
            type="button"
            class="item code"
            title={text}
            onClick={() => view.current && appendSql(view.current, text)}
          >
            {text}
          </button>
        ))}
      </aside>
    </div>
  );
}

function readHistory(key: string): readonly string[] {
  const stored = readStored(key);
  return Array.isArray(stored) ? stored.map(String) : [];
}
