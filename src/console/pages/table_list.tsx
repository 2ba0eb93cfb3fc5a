/** The list of tables and views, with the space that they and the database take. */
// deno-lint-ignore-file no-boolean-literal-for-arguments -- hooks take their state as an argument.
import type { VNode } from "preact";
import { useEffect, useState } from "preact/hooks";
import { sizeText } from "../../base/messages/size_text.ts";
import { readDatabaseSize, readTableSizes } from "../api/sizes.ts";
import { useLoaded } from "../parts/hooks.ts";
import { ErrorText } from "../parts/notices.tsx";
import type { Table } from "../sql/table_sql.ts";

/** Measuring the tables reads every page, so in a larger database the user must ask for it. */
const MEASURED_BYTES_MAX = 1e9;

export function TableList({ tables, current, onChoose }: {
  readonly tables: readonly Table[];
  readonly current: string | undefined;
  readonly onChoose: (name: string) => void;
}): VNode {
  const [isAsked, setAsked] = useState(false);
  const { value: database } = useLoaded(readDatabaseSize, [tables, current]);
  const isMeasured = isAsked || database !== undefined && database.bytes <= MEASURED_BYTES_MAX;
  const { value: sizes, error } = useLoaded(
    async () => isMeasured ? await readTableSizes() : undefined,
    [isMeasured, database?.bytes, database?.freeBytes, tables.length],
  );
  useEffect(() => {
    document.querySelector('.tables li:has([aria-current="true"])')?.scrollIntoView({
      block: "nearest",
      inline: "nearest",
    });
  }, [current, sizes === undefined]);
  return (
    <aside class="tables" aria-label="Tables">
      <p>
        <b>Database</b>
        {database && (
          <small>
            {sizeText(database.bytes)}
            {database.freeBytes > 0 && `, ${sizeText(database.freeBytes)} free`}
          </small>
        )}
      </p>
      {database && !isMeasured && (
        <button type="button" onClick={() => setAsked(true)}>Measure tables</button>
      )}
      <ErrorText text={error && `Cannot measure the tables: ${error}`} />
      <ul>
        {tables.map(({ name, kind }) => (
          <li key={name}>
            <button
              type="button"
              class="item"
              title={name}
              aria-current={name === current}
              onClick={() => onChoose(name)}
            >
              {name}
            </button>
            <small>
              {sizes?.has(name) ? sizeText(sizes.get(name) ?? 0) : kind !== "table" && kind}
            </small>
          </li>
        ))}
      </ul>
    </aside>
  );
}
