/**
 * Worker for contention_test.ts. Inserts rows, one per transaction, into a WAL database that other
 * threads also read and write, and retries after BUSY or an interrupt.
 */
/// <reference lib="deno.worker" />
import { Connection } from "../connection.ts";
import { SqliteError } from "../errors.ts";
import { type LibraryLocation, openLibrary } from "../library_location.ts";

export interface ContendingTask {
  readonly location: LibraryLocation;
  readonly path: string;
  readonly writer: number;
  readonly rowCount: number;
}

/** The Worker posts its connection's address for interrupts, and later that it wrote all rows. */
export type FromContending =
  | { readonly kind: "opened"; readonly address: bigint }
  | { readonly kind: "wrote"; readonly retries: number };

let db: Connection | undefined;

function write({ location, path, writer, rowCount }: ContendingTask): number {
  const connection = Connection.open(openLibrary(location), { path, mode: "readwrite" });
  db = connection;
  connection.setBusyTimeoutMs(1000);
  using insert = connection.prepare("INSERT INTO t VALUES (?1, ?2)");
  using scan = connection.prepare("SELECT sum(length(hex(zeroblob(200)))) FROM t");
  // Post the address only after preparing, because an interrupt also aborts a prepare.
  self.postMessage({ kind: "opened", address: connection.address });
  let retries = 0;
  for (let row = 0; row < rowCount;) {
    try {
      insert.bindAll([writer, row]);
      insert.run();
      row++;
      scan.run();
    } catch (error) {
      if (
        !(error instanceof SqliteError) || (error.class !== "busy" && error.class !== "interrupted")
      ) {
        throw error;
      }
      retries++;
    }
  }
  return retries;
}

self.onmessage = ({ data }: MessageEvent<ContendingTask | "close">): void => {
  if (data === "close") {
    db?.close();
    self.close();
  } else {
    self.postMessage({ kind: "wrote", retries: write(data) });
  }
};
