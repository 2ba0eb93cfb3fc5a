/**
 * Parses and formats the `Authorization` header: `Basic`, then `name:password` as base64 of UTF-8.
 * libSQL clients send the same text as a `Bearer` token, or else a JWT. Nodes forward the header value
 * to each other unchanged.
 */
import { OperatingError } from "../../base/errors/errors.ts";

/** The user name and password that a client sent, not yet verified. */
export interface Credentials {
  readonly name: string;
  readonly password: string;
}

/** Longer headers are ignored: no name and password in the auth file can be that long. */
const HEADER_LENGTH_MAX = 2048;

const BASIC = /^(?:basic|bearer) +([a-z0-9+/]+=*) *$/i;
const BEARER = /^bearer /i;
const ASCII = /^[ -~]*$/;
const UTF8 = new TextDecoder("utf-8", { fatal: true });

/**
 * Parses the header value. Returns undefined if it names no user: the header is missing, uses
 * another scheme, or has no colon.
 * @throws {OperatingError} `bad_request` if the header was sent twice, since it may name two users.
 */
export function parseAuthorization(value: string | undefined): Credentials | undefined {
  if (value === undefined || value.length > HEADER_LENGTH_MAX) return undefined;
  const encoded = BASIC.exec(value)?.[1];
  if (encoded === undefined) {
    // HTTP joins repeated headers with a comma, which never occurs in base64.
    if (!/^basic [^,]*,/i.test(value)) return undefined;
    throw new OperatingError("bad_request", "The Authorization header was sent more than once");
  }
  const text = decode(encoded);
  const colon = text?.indexOf(":") ?? -1;
  if (text === undefined || colon < 1) return undefined;
  return { name: text.slice(0, colon), password: text.slice(colon + 1) };
}

/** Returns the JWT in a header value, unverified. Its dots tell it from a name and password. */
export function parseToken(value: string | undefined): string | undefined {
  if (value === undefined || !BEARER.test(value) || !value.includes(".")) return undefined;
  return value.slice("Bearer ".length).trim();
}

/** Adds the user's name to the id of a request (X3). */
export function scopedId(id: string, authorization: string | undefined): string {
  return `${id}:${parseAuthorization(authorization)?.name ?? ""}`;
}

/** Who has sent a request, for an operator to read. */
export function userNameOf(value: string | undefined): string | undefined {
  return parseAuthorization(value)?.name ?? (parseToken(value) && "(token)");
}

/** Returns the header value for `name:password`. */
export function formatAuthorization(credentials: string): string {
  return `Basic ${new TextEncoder().encode(credentials).toBase64()}`;
}

function decode(encoded: string): string | undefined {
  try {
    const text = atob(encoded);
    return ASCII.test(text) ? text : UTF8.decode(Uint8Array.fromBase64(encoded));
  } catch (error) {
    // Invalid base64 or invalid UTF-8: DOMException, SyntaxError or TypeError.
    if (error instanceof Error) return undefined;
    throw error;
  }
}
