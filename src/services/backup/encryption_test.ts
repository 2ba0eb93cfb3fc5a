/** Tests the streams' contract and the errors. tests/features has the tests with the `age` tool. */
import {
  generateHybridIdentity,
  generateX25519Identity,
  identityToRecipient,
} from "age-encryption";
import {
  deepStrictEqual,
  doesNotMatch,
  ok,
  rejects,
  strictEqual,
  throws,
} from "node:assert/strict";
import { Buffer } from "node:buffer";
import { clearImmediate, setImmediate } from "node:timers";
import {
  assertRecipients,
  decrypt,
  encrypt,
  IdentityError,
  parseIdentities,
} from "./encryption.ts";

const [KEY, OTHER_KEY] = [await generateX25519Identity(), await generateHybridIdentity()];
const RECIPIENT = await identityToRecipient(KEY);
const CHUNK_BYTES = 65_536;

const patterned = (length: number): Uint8Array => Uint8Array.from({ length }, (_, at) => at % 251);
const mistyped = (key: string): string => key.slice(0, -1) + (key.endsWith("7") ? "8" : "7");

function streamOf(bytes: Uint8Array, step = Infinity): ReadableStream<Uint8Array> {
  return ReadableStream.from((function* () {
    for (let at = 0; at < bytes.length; at += step) yield bytes.subarray(at, at + step);
  })());
}

async function bytesOf(stream: Promise<ReadableStream<Uint8Array>>): Promise<Uint8Array> {
  return new Uint8Array(Buffer.concat(await Array.fromAsync(await stream)));
}

/** Delivers `first` and then zeros without end, or fails with `error` after `first`. */
function endless(first: Uint8Array, error?: Error) {
  const seen = { bytes: 0, isCanceled: false };
  const stream = new ReadableStream<Uint8Array>(
    {
      pull(controller): void {
        if (seen.bytes > 0 && error !== undefined) throw error;
        const chunk = seen.bytes === 0 ? first : new Uint8Array(CHUNK_BYTES);
        seen.bytes += chunk.length;
        controller.enqueue(chunk);
      },
      cancel: () => void (seen.isCanceled = true),
    },
    { highWaterMark: 0 },
  );
  return { stream, seen };
}

const SEALED = await bytesOf(encrypt(streamOf(patterned(20 * CHUNK_BYTES)), [RECIPIENT]));

Deno.test("decrypt() returns what encrypt() got, with the key of any recipient", async () => {
  for (const generate of [generateX25519Identity, generateHybridIdentity]) {
    const keys = [await generate(), await generate()] as const;
    const recipients = await Promise.all(keys.map(identityToRecipient));
    for (const size of [0, 1, CHUNK_BYTES, CHUNK_BYTES + 1, 300_000]) {
      const sealed = await bytesOf(encrypt(streamOf(patterned(size)), recipients));
      deepStrictEqual(await bytesOf(decrypt(streamOf(sealed), [keys[0]])), patterned(size));
      const pieces = streamOf(sealed, size < 2 ? 1 : 5000);
      deepStrictEqual(await bytesOf(decrypt(pieces, [keys[1]])), patterned(size));
    }
  }
});

Deno.test("plain content passes through encrypt() without recipients, and decrypt()", async () => {
  for (const size of [0, 3, 300_000]) {
    const plain = streamOf(patterned(size), 1000);
    strictEqual(await encrypt(plain, []), plain);
    deepStrictEqual(await bytesOf(decrypt(plain, [KEY])), patterned(size));
  }
});

Deno.test("decrypt() tells a missing, wrong and mistyped key apart, and cancels", async () => {
  const cases = [
    [[], /no secret key/],
    [[OTHER_KEY], /another key/],
    [[mistyped(KEY)], /mistyped/],
  ] as const;
  for (const [identities, message] of cases) {
    const { stream, seen } = endless(SEALED);
    await rejects(decrypt(stream, identities), (error) => {
      doesNotMatch(Deno.inspect(error), /AGE-SECRET/i);
      return error instanceof IdentityError && message.test(error.message);
    });
    ok(seen.isCanceled);
  }
  const armored = new Blob(["-----BEGIN AGE ENCRYPTED FILE-----\nYWdl"]).stream();
  await rejects(decrypt(armored, [KEY]), /--armor/);
});

Deno.test("decrypt() fails for truncated, altered and extended content", async () => {
  const damaged = [
    ...[30, 170, 200, -1, -(CHUNK_BYTES + 16)].map((end) => streamOf(SEALED.subarray(0, end))),
    ...[150, 500, SEALED.length - 1].map((at) => streamOf(SEALED.with(at, (SEALED[at] ?? 0) ^ 1))),
  ];
  const extended = [SEALED, SEALED.subarray(0, 30)].map((first) => endless(first));
  for (const stream of [...damaged, ...extended.map((each) => each.stream)]) {
    await rejects(bytesOf(decrypt(stream, [KEY])), /truncated or altered/);
  }
  ok(extended.every(({ seen }) => seen.isCanceled));
});

Deno.test("an error of the content passes through unchanged", async () => {
  const failure = new Error("connection lost");
  for (const end of [5, 60, 200_000]) {
    const failing = () => endless(SEALED.subarray(0, end), failure).stream;
    await rejects(bytesOf(decrypt(failing(), [KEY])), (error) => error === failure);
    await rejects(bytesOf(encrypt(failing(), [RECIPIENT])), (error) => error === failure);
  }
});

Deno.test("the streams read little ahead, and pass a cancellation on", async () => {
  const [plain, sealed] = [endless(patterned(10)), endless(SEALED)];
  for (
    const stream of [await encrypt(plain.stream, [RECIPIENT]), await decrypt(sealed.stream, [KEY])]
  ) {
    const reader = stream.getReader();
    for (let count = 0; count < 4; count++) await reader.read();
    for (let turn = 0; turn < 50; turn++) await new Promise((resolve) => setImmediate(resolve));
    await reader.cancel();
  }
  ok(plain.seen.isCanceled && sealed.seen.isCanceled);
  ok(plain.seen.bytes < 10 * CHUNK_BYTES);
  strictEqual(sealed.seen.bytes, SEALED.length);
});

Deno.test("encrypt() lets the event loop run within one large chunk", async () => {
  const stream = encrypt(streamOf(new Uint8Array(64 * CHUNK_BYTES)), [RECIPIENT]);
  await stream;
  let turns = 0;
  let next = setImmediate(function count(): void {
    turns += 1;
    next = setImmediate(count);
  });
  await bytesOf(stream);
  clearImmediate(next);
  ok(turns >= 16, `${turns} turns`);
});

Deno.test("assertRecipients() and encrypt() name the bad recipient, but no secret", async () => {
  await assertRecipients([RECIPIENT]);
  const cases = [
    [mistyped(RECIPIENT), `recipient 2 (${mistyped(RECIPIENT)}) is not`],
    [KEY, "recipient 2 is a secret key"],
    [`${RECIPIENT} ${KEY}`, "recipient 2 is a secret key"],
    ["hunter2", "recipient 2 is not"],
    ["", "recipient 2 is not"],
  ] as const;
  for (const [bad, start] of cases) {
    const isExpected = (error: Error): boolean =>
      error.message.startsWith(start) && !Deno.inspect(error).includes(KEY);
    await rejects(assertRecipients([RECIPIENT, bad]), isExpected);
    const { stream, seen } = endless(SEALED);
    await rejects(encrypt(stream, [RECIPIENT, bad]), isExpected);
    ok(seen.isCanceled);
  }
});

Deno.test("assertRecipients() refuses a mix of post-quantum and other keys", async () => {
  const quantum = await identityToRecipient(OTHER_KEY);
  await assertRecipients([quantum]);
  await rejects(assertRecipients([quantum, RECIPIENT]), /mixes post-quantum keys/);
});

Deno.test("parseIdentities() reads key files as editors save them, and explains others", () => {
  const text = `\ufeff# public key: ${RECIPIENT}\r\n${KEY} \r\n\r\n${OTHER_KEY}`;
  for (const file of [text, Buffer.from(text), Buffer.from(text, "utf16le")]) {
    deepStrictEqual(parseIdentities(file), [KEY, OTHER_KEY]);
  }
  throws(() => parseIdentities(`# key\n${RECIPIENT}\n`), /line 2 is a public key/);
  throws(() => parseIdentities(`"${KEY}"`), /line 1 is not an age secret key/);
  throws(() => parseIdentities("# nothing\n"), /has no age secret key/);
  throws(() => parseIdentities(SEALED), /itself encrypted/);
});
