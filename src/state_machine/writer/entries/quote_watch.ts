/** Notices writes of libSQL clients in which SQLite has taken an unknown column for a string. */
import type { Statement } from "../../../sqlite/statement.ts";
import { allocate } from "../../../sqlite/library.ts";
import type { WriterContext } from "../writer_context.ts";

/** Each is reported once per process. */
const REPORTS_MAX = 20;

const BUFFER = allocate(64);

export class QuoteWatch {
  readonly #reported = new Set<string>();

  /** Call after each statement that has succeeded. */
  check(statement: Statement, { session, settings, notify }: WriterContext): void {
    const length = session.connection.library.symbols.dust_take_quoted?.(BUFFER) ?? 0;
    if (length === 0 || !settings.hasConnection || this.#reported.size >= REPORTS_MAX) return;
    const quoted = new TextDecoder().decode(BUFFER.subarray(0, length), { stream: true });
    // It may also stem from loading the schema.
    if (this.#reported.has(quoted) || !statement.sql.includes(quoted)) return;
    this.#reported.add(quoted);
    notify({ kind: "quoted_string", name: quoted });
  }
}
