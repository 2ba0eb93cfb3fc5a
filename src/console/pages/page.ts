/** What the application gives each page. */
import type { TransactionState } from "../api/connection.ts";
import type { SchemaEntry } from "../api/schema.ts";
import type { Session } from "../api/session.ts";
import type { Loaded } from "../parts/hooks.ts";

export interface PageProps {
  readonly session: Session;
  readonly may: (permission: string) => boolean;
  /** Pages stay in the document while hidden, so that they keep their state. */
  readonly isShown: boolean;
  /** The part of the URL after the page's name. A hidden page keeps its last one. */
  readonly search: string;
  readonly schema: Loaded<readonly SchemaEntry[]>;
  /** Has the schema, and what depends on it, read again. */
  readonly onChanged: () => void;
  /** That of the SQL page. While it is open, other writes may wait for it. */
  readonly transaction: TransactionState;
}
