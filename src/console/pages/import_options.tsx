/** The fields of the import form that stand for the options of the shell's `.import`. */
import type { VNode } from "preact";
import { useId } from "preact/hooks";
import type { ImportOptions } from "../../tools/import/table_reader.ts";

/** The label of each option, by its flag. */
const LABELS = {
  "--encoding": "Encoding",
  "--delimiter": "Delimiter",
  "--quotes": "Quotes",
  "--skip": "Skip lines",
  "--null": "Read as NULL",
  "--decimal": "Decimal mark",
  "--no-header": "No header",
  "--text": "Text columns",
  "--array": "JSON array",
} as const;

const ENCODINGS = [
  ...["utf-8", "windows-1252", "windows-1250", "windows-1251", "macintosh"],
  ...["shift_jis", "euc-jp", "gbk", "big5", "euc-kr"],
];

/** Replaces the shell's flags in a message by the labels of the fields. */
export function withLabels(message: string): string {
  return Object.entries(LABELS).reduce(
    (text, [flag, label]) => text.replaceAll(flag, `“${label}”`),
    message,
  );
}

/** Calls `onChange` with all options whenever the user has changed one. */
export function ImportOptionFields({ isDisabled, onChange }: {
  readonly isDisabled: boolean;
  readonly onChange: (options: ImportOptions) => void;
}): VNode {
  const encodings = useId();
  const field = (flag: keyof typeof LABELS, input: VNode): VNode => (
    <label class="bar">{LABELS[flag]} {input}</label>
  );
  const common = { disabled: isDisabled, placeholder: "detect" };
  return (
    <form
      class="bar"
      aria-label="Import options"
      onSubmit={(event) => event.preventDefault()}
      onInput={({ currentTarget }) => onChange(optionsOf(new FormData(currentTarget)))}
    >
      {field("--encoding", <input {...common} name="encoding" size={13} list={encodings} />)}
      <datalist id={encodings}>
        {ENCODINGS.map((name) => <option key={name} value={name} />)}
      </datalist>
      {field("--delimiter", <input {...common} name="delimiter" size={5} title="\t is a tab" />)}
      {field(
        "--quotes",
        <select name="quotes" disabled={isDisabled}>
          <option value="">detect</option>
          <option>csv</option>
          <option>text</option>
        </select>,
      )}
      {field("--skip", <input {...common} name="skip" size={5} inputMode="numeric" />)}
      {field("--null", <input {...common} name="null" size={10} placeholder="-, ?, none" />)}
      {field(
        "--text",
        <input {...common} name="text" size={14} placeholder="zip, id; * for all" />,
      )}
      {field(
        "--decimal",
        <select name="decimal" disabled={isDisabled}>
          <option value="">detect</option>
          <option value=".">point</option>
          <option value=",">comma</option>
        </select>,
      )}
      {field("--array", <input {...common} name="array" size={8} />)}
      {field("--no-header", <input type="checkbox" name="no-header" disabled={isDisabled} />)}
    </form>
  );
}

function optionsOf(form: FormData): ImportOptions {
  const text = (name: string): string | undefined => String(form.get(name) ?? "") || undefined;
  const list = (name: string): string[] | undefined =>
    text(name)?.split(",").map((each) => each.trim()).filter((each) => each !== "");
  const [skip, decimal, quotes] = [text("skip")?.trim(), text("decimal"), text("quotes")];
  return {
    encoding: text("encoding"),
    delimiter: text("delimiter"),
    quotes: quotes === "csv" || quotes === "text" ? quotes : undefined,
    hasNoHeader: form.has("no-header"),
    skipLines: skip ? Number(skip) : undefined,
    arrayName: text("array"),
    nullTexts: list("null"),
    textColumns: text("text")?.trim() === "*" ? "all" : list("text"),
    decimalMark: decimal === "." || decimal === "," ? decimal : undefined,
  };
}
