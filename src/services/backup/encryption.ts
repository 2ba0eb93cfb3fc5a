/**
 * Encrypts and decrypts streams in the age format (age-encryption.org/v1), which the `age` tool
 * reads and writes. A recipient is a public key, and an identity is a secret key.
 *
 * Invariant: no error quotes a secret key. Messages are clauses, to follow "Cannot restore X: ".
 */
import { setImmediate } from "node:timers/promises";
import { decodeText } from "../../base/formats/file_text.ts";
import { ageFormatOf, FILE_HEAD_BYTES } from "../../command/parsing/file_head.ts";
import { embeddedPath } from "../../base/os/deno_embedded_files.ts";
import { pulledStream } from "../../base/async/pulled_stream.ts";

/** The content is encrypted, and the secret key is missing, invalid or wrong. No retry can help. */
export class IdentityError extends Error {}

/** The cipher runs on the calling thread. This much takes it about a millisecond. */
const BYTES_PER_TURN = 128 * 1024;

/** The package keeps the header in memory. A recipient adds at most 2 KiB to it. */
const HEADER_BYTES_MAX = 4 * 1024 * 1024;

const IDENTITY = /^AGE-SECRET-KEY-(PQ-)?1[A-Z\d]+$/;

/**
 * Encrypts `content` so that the secret key of any one of `recipients` opens it. Without recipients,
 * returns `content` itself. Errors of `content` pass through unchanged.
 * @throws {Error} for an invalid recipient, after canceling `content`.
 */
export async function encrypt(
  content: ReadableStream<Uint8Array>,
  recipients: readonly string[],
): Promise<ReadableStream<Uint8Array>> {
  if (recipients.length === 0) return content;
  const source = new Source(content);
  try {
    const { encrypterFor } = await loadCipher();
    return source.output(await encrypterFor(recipients).encrypt(source.slices()), (error) => error);
  } catch (error) {
    await source.cancel(error);
    // The package's own error would quote the recipient.
    await assertRecipients(recipients);
    throw error;
  }
}

/**
 * Decrypts `content`; content that is not an age file passes through. Errors of `content` pass
 * through unchanged, here or from the returned stream. After any error, `content` is canceled.
 * @throws {IdentityError} if none of `identities` opens it.
 * @throws {Error} if it is truncated or altered, here or from the returned stream.
 */
export async function decrypt(
  content: ReadableStream<Uint8Array>,
  identities: readonly string[],
): Promise<ReadableStream<Uint8Array>> {
  const source = new Source(content);
  try {
    const format = ageFormatOf(await source.peek(FILE_HEAD_BYTES));
    if (format === undefined) return source.slices();
    if (format === "armored") {
      throw new IdentityError("it is encrypted with age --armor; decrypt it first (age --decrypt)");
    }
    return await decryptBinary(source, identities);
  } catch (error) {
    await source.cancel(error);
    throw error;
  }
}

/** @throws {Error} that names the first recipient that is not an age public key, or if their kinds cannot be mixed. */
export async function assertRecipients(recipients: readonly string[]): Promise<void> {
  if (recipients.length === 0) return;
  const { canEncryptTo } = await loadCipher();
  if (await canEncryptTo(recipients)) return;
  for (const [at, recipient] of recipients.entries()) {
    if (await canEncryptTo([recipient])) continue;
    const name = `recipient ${at + 1}`;
    if (/AGE-SECRET-KEY-/i.test(recipient)) {
      throw new Error(`${name} is a secret key; give its public key (age-keygen -y FILE)`);
    }
    // Anything else may be a secret of another kind.
    const shown = /^age1[a-z\d]{0,80}$/.test(recipient) ? ` (${recipient})` : "";
    throw new Error(`${name}${shown} is not a valid age public key; age-keygen -y FILE prints one`);
  }
  throw new Error(
    "recipients mixes post-quantum keys (age1pq1...) with others, which would undo their protection; list only one kind",
  );
}

/**
 * Reads the secret keys of a file as `age-keygen` writes it: one in each line, and `#` comments.
 * @throws {IdentityError} if it has no key, or a line that is not one.
 */
export function parseIdentities(file: Uint8Array | string): readonly string[] {
  if (typeof file !== "string" && ageFormatOf(file) !== undefined) {
    throw new IdentityError("the key file is itself encrypted; decrypt it first (age --decrypt)");
  }
  const text = typeof file === "string" ? file : decodeText(file).text;
  const identities: string[] = [];
  // trim() also removes a byte order mark.
  for (const [at, line] of text.split(/\r\n?|\n/).map((each) => each.trim()).entries()) {
    if (line === "" || line.startsWith("#")) continue;
    if (!IDENTITY.test(line)) {
      const found = /^(public key: *)?age1/i.test(line) ? "a public key, not" : "not";
      throw new IdentityError(
        `line ${
          at + 1
        } is ${found} an age secret key (AGE-SECRET-KEY-1...), as age-keygen writes it`,
      );
    }
    identities.push(line);
  }
  if (identities.length > 0) return identities;
  throw new IdentityError("it has no age secret key (AGE-SECRET-KEY-1...)");
}

async function decryptBinary(
  source: Source,
  identities: readonly string[],
): Promise<ReadableStream<Uint8Array>> {
  if (identities.length === 0) {
    throw new IdentityError("it is encrypted with age, and no secret key was given");
  }
  const { decrypterFor, isWrongKey } = await loadCipher();
  const decrypter = decrypterFor(identities);
  if (decrypter === undefined) {
    throw new IdentityError("a secret key in the identity file is mistyped or incomplete");
  }
  const explain = (cause: unknown): unknown => {
    if (source.hasFailedWith(cause)) return cause;
    return isWrongKey(cause)
      ? new IdentityError("it is encrypted to another key than those in the identity file")
      : new Error("the encrypted data is truncated or altered", { cause });
  };
  try {
    source.bytesMax = HEADER_BYTES_MAX;
    const plain = await decrypter.decrypt(source.slices());
    source.bytesMax = Infinity;
    return source.output(plain, explain);
  } catch (error) {
    throw explain(error);
  }
}

function loadCipher(): Promise<typeof import("./age_cipher.ts")> {
  const embedded = embeddedPath("age_cipher.ts");
  return embedded === undefined ? import("./age_cipher.ts") : import(`file://${embedded}`);
}

/**
 * The input of the cipher. It keeps the reader, because the package leaves its input locked after
 * an error, and it yields to the event loop, because a stream in memory never does.
 */
class Source {
  /** `slices` fails rather than deliver more than this in total. */
  bytesMax = Infinity;
  readonly #reader: ReadableStreamDefaultReader<Uint8Array>;
  /** Read, but not yet delivered. */
  readonly #chunks: Uint8Array[] = [];
  #failure: { readonly error: unknown } | undefined;

  constructor(content: ReadableStream<Uint8Array>) {
    this.#reader = content.getReader();
  }

  /** The first bytes, which `slices` still delivers. */
  async peek(sizeBytes: number): Promise<Uint8Array> {
    const head: number[] = [];
    while (head.length < sizeBytes) {
      const chunk = await this.#read();
      if (chunk === undefined) break;
      this.#chunks.push(chunk);
      head.push(...chunk.subarray(0, sizeBytes - head.length));
    }
    return Uint8Array.from(head);
  }

  slices(): ReadableStream<Uint8Array> {
    let [totalBytes, turnBytes] = [0, 0];
    return pulledStream(async () => {
      if (turnBytes >= BYTES_PER_TURN) {
        turnBytes = 0;
        await setImmediate();
      }
      if (totalBytes > this.bytesMax) throw new Error("the header is too long");
      const chunk = this.#chunks.shift() ?? await this.#read();
      if (chunk === undefined) return undefined;
      const slice = chunk.subarray(0, BYTES_PER_TURN);
      if (slice.length < chunk.length) this.#chunks.unshift(chunk.subarray(slice.length));
      totalBytes += slice.length;
      turnBytes += slice.length;
      return slice;
    }, (reason) => this.cancel(reason));
  }

  /** Wraps the cipher's output, so that a failure or a cancellation releases the content first. */
  output(
    processed: ReadableStream<Uint8Array>,
    explain: (error: unknown) => unknown,
  ): ReadableStream<Uint8Array> {
    const reader = processed.getReader();
    return pulledStream(() =>
      reader.read().then(({ value }) => value, async (error) => {
        await this.cancel(error);
        throw explain(error);
      }), (reason) => this.cancel(reason));
  }

  hasFailedWith(error: unknown): boolean {
    return this.#failure !== undefined && this.#failure.error === error;
  }

  /** Never fails: `cancel` rejects if the content has failed, which must not hide `reason`. */
  async cancel(reason: unknown): Promise<void> {
    this.#chunks.length = 0;
    await Promise.allSettled([this.#reader.cancel(reason)]);
  }

  async #read(): Promise<Uint8Array | undefined> {
    try {
      return (await this.#reader.read()).value;
    } catch (error) {
      this.#failure = { error };
      throw error;
    }
  }
}
