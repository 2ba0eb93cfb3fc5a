/** What the parsers of request bodies return. */
import type { Statement } from "../command.ts";
import type { ConnectionState } from "../connection_state.ts";

/** The content of a `RequestBody`. */
export interface ParsedRequest {
  readonly statements: readonly Statement[];
  /** Only libSQL clients have one. */
  readonly connection: ConnectionState | undefined;
}
