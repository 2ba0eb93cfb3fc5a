/**
 * Messages between the main thread and the digest thread. Each `pin` gets one `pinned` reply and
 * then one `digested` reply. A shared memory cell identifies the digest that is still wanted; any
 * other is canceled.
 */
import type { LibraryLocation } from "../../sqlite/library_location.ts";
import type { FatalReply } from "../fatal_reply.ts";

/** To the digest thread. */
export type DigestRequest =
  | {
    readonly kind: "open";
    readonly library: LibraryLocation;
    readonly path: string;
    /** Shared memory of the read gate (reader/read_gate.ts). */
    readonly gate: SharedArrayBuffer;
    /** One cell: `cellOf` the newest `pin`, or `STOPPED`. */
    readonly wanted: SharedArrayBuffer;
  }
  /** Requests the digest at `index`, the last applied entry. Apply pauses until `pinned`. */
  | { readonly kind: "pin"; readonly index: number }
  | { readonly kind: "close" };

/** Cell value: no digest is wanted any more. */
export const STOPPED = -1;

/** From the digest thread. */
export type DigestReply =
  | { readonly kind: "pinned"; readonly index: number }
  | {
    readonly kind: "digested";
    readonly index: number;
    /** Undefined if the digest was canceled. */
    readonly digest: { readonly resultChain: string; readonly content: string } | undefined;
    /** True if the thread now checkpoints the grown WAL. `checkpointed` follows. */
    readonly isCheckpointing: boolean;
  }
  | { readonly kind: "checkpointed" }
  | { readonly kind: "closed" }
  | FatalReply;

/** The cell value that requests `index`: its lower 31 bits, which never equal `STOPPED`. */
export function cellOf(index: number): number {
  return index % 2 ** 31;
}
