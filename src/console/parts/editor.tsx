/** The SQL editor: CodeMirror with highlighting, and completion from the schema. */
import { acceptCompletion, autocompletion, closeCompletion } from "@codemirror/autocomplete";
import { defaultKeymap, history, historyKeymap } from "@codemirror/commands";
import { sql, SQLite } from "@codemirror/lang-sql";
import { bracketMatching, syntaxHighlighting } from "@codemirror/language";
import { Compartment, type Extension, Prec } from "@codemirror/state";
import { EditorView, keymap, lineNumbers, placeholder } from "@codemirror/view";
import { classHighlighter } from "@lezer/highlight";
import type { RefObject, VNode } from "preact";
import { useEffect, useLayoutEffect, useRef } from "preact/hooks";
import { quoteName } from "../../base/names/quote_name.ts";
import type { Table } from "../sql/table_sql.ts";
import { readStored, store } from "./hooks.ts";

const LANGUAGE = new Compartment();

/** The selection, or without one the whole text. */
export function textToRun({ state }: EditorView): string {
  const { from, to, empty } = state.selection.main;
  return empty ? state.doc.toString() : state.sliceDoc(from, to);
}

/** Adds SQL below the draft and selects it, so that it runs alone. */
export function appendSql(view: EditorView, text: string): void {
  const { doc } = view.state;
  const gap = doc.length === 0 ? "" : "\n";
  const insert = view.state.toText(gap + text);
  const selection = { anchor: doc.length + gap.length, head: doc.length + insert.length };
  view.dispatch({ changes: { from: doc.length, insert }, selection, scrollIntoView: true });
  view.focus();
}

export function Editor({ view, draftKey, tables, onRun, onSelection }: {
  readonly view: RefObject<EditorView | null>;
  /** Where the browser stores the text. */
  readonly draftKey: string;
  readonly tables: readonly Table[];
  readonly onRun: () => void;
  readonly onSelection: (state: { readonly hasSelection: boolean }) => void;
}): VNode {
  const box = useRef<HTMLDivElement>(null);
  const latestRun = useRef(onRun);
  latestRun.current = onRun;
  useLayoutEffect(() => {
    const run = (target: EditorView): boolean => {
      closeCompletion(target);
      latestRun.current();
      return true;
    };
    const editor = new EditorView({
      doc: String(readStored(draftKey) ?? ""),
      extensions: [
        ...[lineNumbers(), history(), bracketMatching(), syntaxHighlighting(classHighlighter)],
        // Enter must not accept a completion that the user has not asked for.
        autocompletion({ selectOnOpen: false, icons: false }),
        placeholder("SELECT * FROM …"),
        // A key that is held down must not run a write again.
        Prec.highest(EditorView.domEventHandlers({
          keydown: ({ key, repeat, ctrlKey, metaKey }) =>
            key === "Enter" && repeat && (ctrlKey || metaKey),
        })),
        keymap.of([
          { key: "Mod-Enter", run },
          { key: "Tab", run: acceptCompletion },
          ...defaultKeymap,
          ...historyKeymap,
        ]),
        LANGUAGE.of(languageOf([])),
        EditorView.contentAttributes.of({ "aria-label": "SQL" }),
        EditorView.updateListener.of(({ state, docChanged }) => {
          if (docChanged) store(draftKey, state.doc.toString());
          onSelection({ hasSelection: !state.selection.main.empty });
        }),
      ],
    });
    box.current?.append(editor.dom);
    view.current = editor;
    return () => editor.destroy();
  }, []);
  useEffect(() => {
    view.current?.dispatch({ effects: LANGUAGE.reconfigure(languageOf(tables)) });
  }, [tables]);
  return <div ref={box} class="editor" />;
}

function languageOf(tables: readonly Table[]): Extension {
  const option = (label: string, type: string): { label: string; type: string; apply: string } => (
    { label, type, apply: /^[a-z_]\w*$/i.test(label) ? label : quoteName(label) }
  );
  const schema = Object.fromEntries(tables.map(({ name, columns }) => [
    name.replaceAll(".", "\\."),
    { self: option(name, "type"), children: columns.map((each) => option(each.name, "property")) },
  ]));
  // The library offers columns only after a table's name and a dot.
  const names = new Set(tables.flatMap(({ columns }) => columns.map(({ name }) => name)));
  const columns = [...names].map((name) => option(name, "property"));
  return sql({ dialect: SQLite, upperCaseKeywords: true, schema, tables: columns });
}
