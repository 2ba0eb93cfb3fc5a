/**
 * Access tokens for a Google service account: a JWT signed with the account's key is exchanged for
 * a token that lasts about an hour (RFC 7523).
 */
import { Buffer } from "node:buffer";
import { createPrivateKey, type KeyObject, sign } from "node:crypto";
import {
  asJsonFields,
  InvalidSettingsError,
  parseSettings,
  type SettingsSource,
  stringField,
} from "../../base/formats/settings_file.ts";
import type { Clock } from "../../base/os/clock.ts";
import { errorOf, INVALID_RESPONSE, jsonOf, send } from "./gcs_http.ts";
import { RequestTimeouts } from "./request_timeouts.ts";

const TOKEN_URL_DEFAULT = "https://oauth2.googleapis.com/token";
const SCOPE = "https://www.googleapis.com/auth/devstorage.read_write";
const GRANT_TYPE = "urn:ietf:params:oauth:grant-type:jwt-bearer";
/** The longest lifetime of a JWT that Google accepts. */
const ASSERTION_SECONDS = 3600;
/** A token is renewed this long before it expires. */
const RENEWAL_MARGIN_MS = 300_000;

/** The contents of a service account's key file. */
export interface ServiceAccount {
  readonly email: string;
  readonly key: KeyObject;
  readonly tokenUrl: string;
}

/** @throws {FatalError} (status 1) that names the invalid field, and quotes none of the file. */
export function parseServiceAccount({ subject, content, warn }: SettingsSource): ServiceAccount {
  // Google writes this file, so variables are not expanded.
  return parseSettings({ subject, content, warn }, ({ json }) => {
    const file = asJsonFields(json, "the file");
    const [email, pem] = [stringField(file, "client_email"), stringField(file, "private_key")];
    if (email === "" || pem === "") {
      throw new InvalidSettingsError(
        "client_email or private_key is missing; it must be the JSON key of a service account",
      );
    }
    const notRsa = "private_key must be an RSA key in PEM format";
    const key = decode(() => createPrivateKey(pem), notRsa);
    if (key.asymmetricKeyType !== "rsa") throw new InvalidSettingsError(notRsa);
    const tokenUrl = stringField(file, "token_uri") || TOKEN_URL_DEFAULT;
    if (!/^https?:\/\//.test(tokenUrl) || !URL.canParse(tokenUrl)) {
      throw new InvalidSettingsError("token_uri must be a URL");
    }
    return { email, key, tokenUrl };
  });
}

/** Fetches a token when it is first needed, and again before it expires. */
export class AccessTokens {
  readonly #account: ServiceAccount;
  readonly #clock: Clock;
  readonly #timeouts: RequestTimeouts;
  #current: { readonly token: string; readonly renewAtMs: number } | undefined;

  constructor(account: ServiceAccount, clock: Clock) {
    this.#account = account;
    this.#clock = clock;
    this.#timeouts = new RequestTimeouts(clock);
  }

  /** @throws {TransientStorageError} if a retry may succeed. */
  async get(signal: AbortSignal): Promise<string> {
    const nowMs = this.#clock.monotonicMs();
    if (this.#current !== undefined && nowMs < this.#current.renewAtMs) return this.#current.token;
    try {
      const body = new URLSearchParams({ grant_type: GRANT_TYPE, assertion: this.#assertion() });
      const request = { method: "POST", body, signal } as const;
      const response = await send(this.#account.tokenUrl, request, this.#timeouts);
      if (response.status !== 200) throw await errorOf(response);
      const { access_token: token, expires_in: seconds } = await jsonOf(response);
      if (typeof token !== "string") throw new Error(INVALID_RESPONSE);
      this.#current = { token, renewAtMs: nowMs + Number(seconds ?? 0) * 1000 - RENEWAL_MARGIN_MS };
      return token;
    } catch (error) {
      // The error keeps its class, which decides whether it is retried.
      if (error instanceof Error && !signal.aborted) {
        error.message = `cannot get an access token for ${this.#account.email}: ${error.message}`;
      }
      throw error;
    }
  }

  /** Drops a token that the storage has rejected, as it may after the machine was suspended. */
  discard(): void {
    this.#current = undefined;
  }

  #assertion(): string {
    const { email, key, tokenUrl } = this.#account;
    const iat = Math.floor(this.#clock.wallMs() / 1000);
    const claims = { iss: email, scope: SCOPE, aud: tokenUrl, iat, exp: iat + ASSERTION_SECONDS };
    const signed = [{ alg: "RS256", typ: "JWT" }, claims]
      .map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".");
    return `${signed}.${sign("sha256", Buffer.from(signed), key).toString("base64url")}`;
  }
}

/** Replaces a decoder's error with `reason`, because it may quote the key. */
function decode<Result>(decoder: () => Result, reason: string): Result {
  try {
    return decoder();
  } catch (error) {
    if (!(error instanceof Error)) throw error;
    throw new InvalidSettingsError(reason);
  }
}
