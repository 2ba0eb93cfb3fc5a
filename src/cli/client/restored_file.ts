/**
 * Uploads an SQLite file or SQL text in one streamed request. The node unpacks and checks it. Only
 * decryption happens here, so that the secret key stays on this machine.
 */
import { decrypt, parseIdentities } from "../../services/backup/encryption.ts";
import { ageFormatOf, FILE_HEAD_BYTES, isDatabaseFile } from "../../command/parsing/file_head.ts";
import { suggestedCommand } from "../../base/messages/suggested_command.ts";
import { textFlag } from "../../config/flag.ts";
import { incompleteReason } from "../../base/os/files/deno_journals.ts";
import { isCompressed } from "../../base/os/unpacked_stream.ts";
import { ClientError, fileError, withFile } from "../../tools/client/client_error.ts";
import { elementsOf, type Json, memberOf, plainText } from "../../tools/client/exact_json.ts";
import { LoadWatch } from "./load_watch.ts";
import type { NodeRequest, NodeResponse } from "../../tools/client/node_client.ts";
import type { ProgressLine } from "./progress_line.ts";
import { fetchOk, type NodeConnection, parseResponse } from "../../tools/client/responses.ts";
import { readHead } from "./scratch_file.ts";

const CHUNK_BYTES = 256 * 1024;

/** A larger file is sent with its length (nodejs_request.ts), and a smaller one as any other request. */
const CHUNKED_BYTES_MAX = 8 * 1024 * 1024;

export const IDENTITY_FLAGS = {
  "identity": textFlag({
    group: "Encryption",
    repeat: "is refused",
    placeholder: "KEY_FILE",
    description: "File with the age secret key that opens an encrypted backup or history",
  }),
} as const;

export interface RestoredFile {
  /** What messages call the file. */
  readonly name: string;
  /** A pipe can be read only once, so its kind is not known in advance. */
  readonly kind: "database" | "compressed" | "text" | "encrypted" | "pipe";
  /** 0 for a pipe. */
  readonly sizeBytes: number;
  readonly open: () => OpenFile;
}

type OpenFile = Pick<Deno.FsFile, "read" | "close">;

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
  const kind = kindOf(head);
  const reason = kind === "database" ? incompleteReason(name) : undefined;
  if (reason !== undefined) throw new ClientError(reason);
  return { name, kind, sizeBytes, open };
}

function kindOf(head: Uint8Array): RestoredFile["kind"] {
  if (isDatabaseFile(head)) return "database";
  if (ageFormatOf(head) !== undefined) return "encrypted";
  return isCompressed(head) ? "compressed" : "text";
}

/**
 * The secret keys in the file that `--identity` names; none if `path` is "".
 * @throws {ClientError} if the file is unreadable or invalid.
 */
export function readIdentities(path: string): readonly string[] {
  if (path === "") return [];
  // Messages quote the path.
  if (/AGE-SECRET-KEY-/i.test(path)) {
    throw new ClientError("--identity takes the path of a key file, not the key");
  }
  return withFile(path, () => parseIdentities(Deno.readFileSync(path)));
}

/**
 * The plain content of `file`, which is never written to disk. A regular file is decrypted twice:
 * the first pass finds damage before anything is sent, and the size for the upload and its progress.
 * @param identityPath "" leaves the file as it is.
 * @throws {ClientError} if the key is wrong, or the file is truncated or altered.
 */
export async function decryptedFile(
  file: RestoredFile,
  identityPath: string,
  progress: ProgressLine,
): Promise<RestoredFile> {
  const identities = readIdentities(identityPath);
  if (identities.length === 0 || (file.kind !== "encrypted" && file.kind !== "pipe")) return file;
  const open = (): OpenFile => openDecrypting(file, identities);
  if (file.kind === "pipe") return { ...file, open };
  progress.start((seconds) => `checking, ${seconds.toFixed(0)} s (${file.name})`);
  let kind: RestoredFile["kind"] | undefined;
  let sizeBytes = 0;
  try {
    for await (
      const chunk of await decrypt(ReadableStream.from(chunksOf(file.open())), identities)
    ) {
      kind ??= kindOf(chunk);
      sizeBytes += chunk.length;
    }
  } catch (error) {
    throw fileError(file.name, error);
  } finally {
    progress.stop();
  }
  if (kind === undefined || sizeBytes === 0) throw emptyError(file.name);
  return { name: file.name, kind, sizeBytes, open };
}

function openDecrypting(
  file: RestoredFile,
  identities: readonly string[],
): OpenFile {
  const input = file.open();
  // Only `close` closes the input, because a second close would fail.
  const sealed = ReadableStream.from(
    chunksOf({ read: (into) => input.read(into), close: () => {} }),
  );
  let reader: ReadableStreamDefaultReader<Uint8Array> | undefined;
  let rest: Uint8Array = new Uint8Array();
  return {
    read: async (into) => {
      reader ??= (await decrypt(sealed, identities)).getReader();
      while (rest.length === 0) {
        const { done, value } = await reader.read();
        if (done) return null;
        rest = value;
      }
      const part = rest.subarray(0, into.length);
      into.set(part);
      rest = rest.subarray(part.length);
      return part.length;
    },
    close: () => input.close(),
  };
}

/** A failed backup can leave an empty file. */
function emptyError(name: string): ClientError {
  return new ClientError(`${name} is empty`);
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
  { path, progress, idempotencyKey }: Pick<NodeRequest, "path" | "idempotencyKey"> & {
    readonly progress: ProgressLine | undefined;
  },
): Promise<NodeResponse> {
  assertDecrypted(file, client);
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
    return await fetchOk(client, { ...request, idempotencyKey, unlimited: true });
  } catch (error) {
    throw readError ?? error;
  }
}

/** @param flags those of the suggested command. @throws {ClientError} */
export function assertDecrypted(
  file: RestoredFile,
  { target }: NodeConnection,
  flags: { readonly all?: boolean } = {},
): void {
  if (file.kind !== "encrypted") return;
  const command = suggestedCommand("restore", target, {
    flags: { ...flags, identity: "KEY_FILE" },
    path: file.name,
  });
  throw new ClientError(`${file.name} is encrypted with age; load it with: ${command}`);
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
  let sentBytes = 0;
  for await (const chunk of chunksOf(file.open())) {
    sentBytes += chunk.length;
    if (file.kind !== "pipe" && sentBytes > file.sizeBytes) break;
    yield chunk;
    watch.onSent(sentBytes);
  }
  if (sentBytes === 0) throw emptyError(file.name);
  if (file.kind !== "pipe" && sentBytes !== file.sizeBytes) {
    throw new ClientError(`${file.name} changed while it was being sent`);
  }
  watch.onUploaded();
}

/** Reads `input` to its end, and closes it. */
export async function* chunksOf(input: OpenFile): AsyncGenerator<Uint8Array> {
  try {
    for (;;) {
      const buffer = new Uint8Array(CHUNK_BYTES);
      const count = await input.read(buffer);
      if (count === null) return;
      yield buffer.subarray(0, count);
    }
  } finally {
    input.close();
  }
}
