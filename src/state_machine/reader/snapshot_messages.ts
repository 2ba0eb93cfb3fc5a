/** Messages between the main thread and a thread that holds the snapshots of read transactions. */
import type { ErrorCode } from "../../base/errors.ts";
import type { SnapshotQuery } from "../../node/ports.ts";
import type { LibraryLocation } from "../../sqlite/library_location.ts";
import type { FatalReply } from "../fatal_reply.ts";

export type SnapshotRequest =
  | { readonly kind: "open"; readonly library: LibraryLocation; readonly path: string }
  | {
    readonly kind: "query";
    /** The snapshot is taken by the first query with this id. */
    readonly id: number;
    readonly query: SnapshotQuery;
    /** One Int32. The main thread sets it to 1 to stop the query. */
    readonly stop: SharedArrayBuffer;
  }
  | { readonly kind: "release"; readonly id: number }
  | { readonly kind: "close" };

/** Every request except `release` gets one reply, in order. */
export type SnapshotReply =
  | { readonly kind: "done" }
  | { readonly kind: "answer"; readonly results: string; readonly index: number }
  | { readonly kind: "write" }
  | { readonly kind: "failed"; readonly code: ErrorCode; readonly message: string }
  | { readonly kind: "bug"; readonly error: Error }
  | FatalReply;
