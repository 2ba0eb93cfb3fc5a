/** Uploads an SQLite file or SQL text as it is, in one streamed request. The node checks it. */
import { existsSync } from "node:fs";
import { FILE_HEAD_BYTES, isDatabaseFile } from "../../command/parsing/file_head.ts";
import { isCompressed } from "../../os/unpacked_stream.ts";
import { ClientError, fileError, withFile } from "./client_error.ts";
import { elementsOf, type Json, memberOf, plainText } from "./exact_json.ts";
import { LoadWatch } from "./load_watch.ts";
import type { NodeResponse } from "./node_client.ts";
import type { ProgressLine } from "./progress_line.ts";
import { fetchOk, type NodeConnection, parseResponse } from "./responses.ts";
import { readHead } from "./scratch_file.ts";

const CHUNK_BYTES = 256 * 1024;

/** A larger file is sent with its length (nodejs_request.ts), and a smaller one as any other request. */
const CHUNKED_BYTES_MAX = 8 * 1024 * 1024;

export interface RestoredFile {
  /** What messages call the file. */
  readonly name: string;
  /** A pipe can be read only once, so its kind is not known in advance. */
  readonly kind: "database" | "compressed" | "text" | "pipe";
  /** 0 for a pipe. */
  readonly sizeBytes: number;
  readonly open: () => Pick<Deno.FsFile, "read" | "close">;
}

export const STANDARD_INPUT: RestoredFile = {
  name: "standard input",
  kind: "pipe",
  sizeBytes: 0,
  open: () => Deno.stdin,
};

/** @throws {ClientError} if the file is unreadable, or is not worth sending. */
export function inspectFile(name: string): RestoredFile {
  const open = (): Deno.FsFile => Deno.openSync(name);
  const { isFile, isDirectory, size: sizeBytes } = withFile(name, () => Deno.statSync(name));
  if (!isFile && !isDirectory) return { name, kind: "pipe", sizeBytes: 0, open };
  const head = withFile(name, () => readHead(name, FILE_HEAD_BYTES));
  if (sizeBytes === 0) throw emptyError(name);
  if (!isDatabaseFile(head)) {
    return { name, kind: isCompressed(head) ? "compressed" : "text", sizeBytes, open };
  }
  requireNoJournal(name);
  return { name, kind: "database", sizeBytes, open };
}

/** A failed backup can leave an empty file, which a node of Dust 0.1 would accept. */
function emptyError(name: string): ClientError {
  return new ClientError(`${name} is empty`);
}

/**
 * Rejects a database with a non-empty WAL or rollback journal. If the file is in use, or was during
 * a crash, these hold its latest commits or the data to roll back a partial transaction.
 */
function requireNoJournal(file: string): void {
  for (const journal of [`${file}-wal`, `${file}-journal`]) {
    if (!existsSync(journal) || Deno.statSync(journal).size === 0) continue;
    throw new ClientError(
      `${journal} is part of the database and would not be restored; restore a copy made with: sqlite3 ${file} ".backup COPY"`,
    );
  }
}

/**
 * Sends the file to /db/load.
 * @returns the result of SQL text; undefined for a database file.
 * @throws {ClientError} with the node's error message. An SQL error comes with status 200.
 */
export async function loadFile(
  client: NodeConnection,
  file: RestoredFile,
  progress: ProgressLine | undefined,
): Promise<Json | undefined> {
  const response = parseResponse((await upload(client, file, { path: "db/load", progress })).text);
  const results = memberOf(response, "results");
  const error = [response, ...elementsOf(results)].map((each) => memberOf(each, "error"))
    .find((each) => each !== undefined);
  if (error !== undefined) throw new ClientError(plainText(error));
  if (!Array.isArray(results)) throw new ClientError("the response has no results");
  return results[0];
}

/** Posts the file, and shows the progress at a terminal. @throws {ClientError} */
export async function upload(
  client: NodeConnection,
  file: RestoredFile,
  { path, progress }: { readonly path: string; readonly progress: ProgressLine | undefined },
): Promise<NodeResponse> {
  using watch = new LoadWatch({ client, file, progress });
  let isOpened = false;
  let readError: unknown;
  async function* chunks(): AsyncGenerator<Uint8Array> {
    try {
      yield* readChunks(file, watch);
    } catch (error) {
      readError = error instanceof ClientError ? error : fileError(file.name, error);
      throw readError;
    }
  }
  // A pipe may be silent for longer than a node waits for a body, as that of `dust backup -` is.
  const piped = file.kind === "pipe" ? await afterFirstChunk(chunks()) : undefined;
  // Selects a reachable node, because a pipe cannot be sent to a second one.
  if (piped !== undefined) await client.send({ method: "GET", path: "readyz?noleader" });
  const body = (): ReadableStream<Uint8Array> => {
    if (isOpened && piped !== undefined) {
      throw new ClientError(`${file.name} cannot be sent again after a redirect or a failure`);
    }
    isOpened = true;
    return ReadableStream.from(piped ?? chunks());
  };
  const contentType = file.kind === "text" ? "text/plain" : "application/octet-stream";
  try {
    const streamBytes = file.sizeBytes > CHUNKED_BYTES_MAX ? file.sizeBytes : undefined;
    const request = { method: "POST", path, body, streamBytes, contentType } as const;
    return await fetchOk(client, { ...request, unlimited: true });
  } catch (error) {
    throw readError ?? error;
  }
}

/** Resolves to all of `chunks` once the first has arrived. */
async function afterFirstChunk(
  chunks: AsyncGenerator<Uint8Array>,
): Promise<AsyncGenerator<Uint8Array>> {
  const first = await chunks.next();
  return (async function* (): AsyncGenerator<Uint8Array> {
    if (first.done !== true) yield first.value;
    yield* chunks;
  })();
}

async function* readChunks(file: RestoredFile, watch: LoadWatch): AsyncGenerator<Uint8Array> {
  const input = file.open();
  let sentBytes = 0;
  try {
    for (;;) {
      const buffer = new Uint8Array(CHUNK_BYTES);
      const count = await input.read(buffer);
      if (count === null) break;
      sentBytes += count;
      if (file.kind !== "pipe" && sentBytes > file.sizeBytes) break;
      yield buffer.subarray(0, count);
      watch.onSent(sentBytes);
    }
  } finally {
    input.close();
  }
  if (sentBytes === 0) throw emptyError(file.name);
  if (file.kind !== "pipe" && sentBytes !== file.sizeBytes) {
    throw new ClientError(`${file.name} changed while it was being sent`);
  }
  watch.onUploaded();
}
