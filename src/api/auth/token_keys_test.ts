import { deepStrictEqual, match, ok, strictEqual, throws } from "node:assert/strict";
import { Buffer } from "node:buffer";
import { FatalError } from "../../base/errors/errors.ts";
import { SigningKey } from "./testing/signing_key.ts";
import { parseTokenKeys, TOKEN_KEYS_MAX } from "./token_keys.ts";

const [A, B] = [new SigningKey(1), new SigningKey(2)];

function parse(content: string | Uint8Array): readonly string[] {
  return parseTokenKeys(Buffer.from(content), "keys");
}

function bodyOf(pem: string): string {
  return pem.split("\n")[1] ?? "";
}

Deno.test("parseTokenKeys() reads PEM and base64, alone or mixed, however they were saved", () => {
  const both = A.publicPem + B.publicPem;
  for (
    const content of [
      both,
      both.replaceAll("\n", "\r\n"),
      both.replaceAll("\n", "\\n"),
      both.replaceAll("\n", " "),
      Buffer.from(`\ufeff${both}`, "utf16le"),
      `Old key\n${A.publicPem}\n${B.bare}\n${A.publicPem}`,
      `\ufeff${A.bare}\r\n\r\n  # the new key\r\n ${B.bare} `,
      `${Buffer.from(A.bare, "base64url").toString("base64")}\n${bodyOf(B.publicPem)}`,
    ]
  ) deepStrictEqual(parse(content), [A.bare, B.bare]);
});

Deno.test("parseTokenKeys() leaves out a key that is commented out", () => {
  deepStrictEqual(parse(`${A.publicPem.replaceAll(/^(?=.)/gm, "# ")}${B.publicPem}`), [B.bare]);
  deepStrictEqual(parse(`#${A.bare}\n${B.bare}`), [B.bare]);
});

Deno.test("parseTokenKeys() names the line and the cause, and quotes no key", () => {
  const cases: readonly (readonly [string | Uint8Array, RegExp])[] = [
    [A.privatePem, /line 1 is a private key/],
    [A.publicPem + A.privatePem, /line 4 is a private key/],
    [A.privatePem.replaceAll("PRIVATE", "OPENSSH PRIVATE"), /line 1 is a private key/],
    [`${A.bare}\n${bodyOf(A.privatePem)}`, /line 2 is a private key/],
    [Buffer.alloc(64, 1).toString("base64"), /line 1 is a private key/],
    [`{"kty":"OKP","d":"${A.bare}"}`, /line 1 is a private key/],
    [A.publicPem.replaceAll("PUBLIC KEY", "CERTIFICATE"), /line 1 .* type CERTIFICATE/],
    [A.publicPem.slice(0, 60), /line 1 .* truncated/],
    // The same size, but for X25519.
    [A.publicPem.replace("K2VwAyEA", "K2VuAyEA"), /line 1 .* of another type/],
    [A.bare.slice(0, -1), /line 1 .* damaged/],
    [`${B.publicPem}${A.bare.slice(0, -1)}`, /line 4 .* damaged/],
    [A.sign({}), /line 1 is a token/],
    ["ssh-ed25519 AAAA me", /OpenSSH/],
    ["my key!", /line 1 is not an Ed25519 public key/],
    [Buffer.from(bodyOf(A.publicPem), "base64"), /not text/],
    ["\n# none yet\n", /contains no key/],
  ];
  for (const [content, cause] of cases) {
    throws(() => parse(content), (error) => {
      ok(error instanceof FatalError);
      match(error.message, cause);
      return !/[\w+/-]{40}/.test(error.message);
    });
  }
});

Deno.test("parseTokenKeys() limits the number of keys", () => {
  const file = (length: number) =>
    Array.from({ length }, (_, at) => Buffer.alloc(32, at + 1).toString("base64")).join("\n");
  strictEqual(parse(file(TOKEN_KEYS_MAX)).length, TOKEN_KEYS_MAX);
  throws(() => parse(file(TOKEN_KEYS_MAX + 1)), /more than 32 keys/);
});
