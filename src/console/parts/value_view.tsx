/** One value in full: an image, indented JSON, or text. No value ever becomes markup. */
import type { VNode } from "preact";
import { sizeText } from "../../base/messages/size_text.ts";
import { query } from "../api/connection.ts";
import { blobBytes, imageOf, mayBeJson } from "../sql/value_kinds.ts";
import { textOf, type Value } from "../sql/values.ts";
import { COLUMN_CHARACTERS_MAX } from "./grid.tsx";
import { useLoaded } from "./hooks.ts";
import { counted } from "./notices.tsx";

const JSON_CHARACTERS_MAX = 1_000_000;
/** Megabytes of hexadecimal digits take the browser seconds. A multiple of 4, so it decodes. */
const BASE64_CHARACTERS_MAX = 20_000;

/** Whether a cell of a grid is too small for it. */
export function needsPreview(value: Value | undefined): boolean {
  if (value?.type !== "text") return value?.type === "blob";
  return value.value.length > COLUMN_CHARACTERS_MAX || /[\r\n]/.test(value.value) ||
    mayBeJson(value);
}

export function ValueView({ value }: { readonly value: Value }): VNode {
  const { value: loaded } = useLoaded(
    async () => ({ of: value, json: await indentedJson(value) }),
    [value],
  );
  // If the node does not respond, the value is shown as it is.
  const json = loaded?.of === value ? loaded.json : undefined;
  const image = imageOf(value);
  const kind = image ? `${image.format.toUpperCase()} image` : json ? "JSON" : value.type;
  const size = value.type === "blob"
    ? `, ${sizeText(blobBytes(value))}`
    : value.type === "text"
    ? `, ${counted(value.value.length, "character")}`
    : "";
  return (
    <figure class="value" aria-label="Value">
      <figcaption>{kind}{size}</figcaption>
      {image
        ? <img alt={kind} src={`data:image/${image.format};base64,${image.base64}`} />
        : <pre tabIndex={0}>{json ?? shownText(value)}</pre>}
    </figure>
  );
}

function shownText(value: Value): string {
  if (value.type !== "blob" || value.base64.length <= BASE64_CHARACTERS_MAX) return textOf(value);
  const start = textOf({ type: "blob", base64: value.base64.slice(0, BASE64_CHARACTERS_MAX) });
  return `${start.slice(0, -1)}…`;
}

/** SQLite does it, because it also reads JSONB, and `JSON.parse` would round large numbers. */
async function indentedJson(value: Value): Promise<string | undefined> {
  if (!mayBeJson(value) || JSON.stringify(value).length > JSON_CHARACTERS_MAX) return undefined;
  // 9 accepts standard JSON text and well-formed JSONB.
  const sql = "SELECT json_pretty(v, '  ') FROM (SELECT ? AS v) WHERE json_valid(v, 9)";
  const { rows: [row] } = await query(sql, { args: [value] });
  return row && textOf(row[0]);
}
