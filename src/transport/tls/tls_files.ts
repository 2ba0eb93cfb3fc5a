/**
 * Loads and validates the certificate, key and CA certificates of one port, and reloads them while
 * the node runs. A partly written file, a mismatched key or an expired certificate never replaces
 * valid material. peer_credentials.ts and http/server/server.ts use the result.
 *
 * Invariant: `material` always holds a certificate and its matching key.
 */
import { Buffer } from "node:buffer";
import { createPrivateKey, X509Certificate } from "node:crypto";
import { FatalError, messageOf, OperatingError } from "../../base/errors/errors.ts";
import { runInBackground } from "../../base/async/background.ts";
import { extractPem, InvalidPemError, type PemKind } from "../../base/formats/pem.ts";
import type { Clock, Timer } from "../../base/os/clock.ts";
import type { Logger } from "../../base/telemetry/logger.ts";
import { TLS_RELOAD_INTERVAL_MS } from "../limits.ts";
import { earliestExpiryMs } from "./certificate_content.ts";

const DAY_MS = 86_400_000;

/**
 * The expiry warning starts when this fraction of a certificate's lifetime remains, but no earlier
 * than EXPIRY_WARNING_MS_MAX before it expires.
 */
const EXPIRY_WARNING_FRACTION = 0.1;
const EXPIRY_WARNING_MS_MAX = 14 * DAY_MS;

/** DER-encoded object identifiers: the extendedKeyUsage extension and two of its values. */
const EXTENDED_KEY_USAGE = Buffer.from("0603551d25", "hex");
const CLIENT_AUTH = Buffer.from("06082b06010505070302", "hex");
const ANY_USAGE = Buffer.from("0604551d2500", "hex");

type ExpiryStage = "valid" | "expiring" | "expired";

/** The paths of the TLS files. */
export interface TlsPaths {
  /** PEM: the node's own certificate first, then any intermediate certificates. */
  readonly certificatePath: string;
  /** PEM, not encrypted. */
  readonly keyPath: string;
  /** PEM: the trusted CA certificates. Undefined selects Deno's default trust store. */
  readonly caPath: string | undefined;
  /** Whether peers require client certificates, so that this one must also allow clientAuth. */
  readonly verifiesClients?: boolean;
}

/** The content of the files, PEM. */
export interface TlsMaterial {
  readonly certificate: Buffer;
  readonly key: Buffer;
  readonly ca: Buffer | undefined;
}

/** The port-specific phrases of the log messages. */
export interface PortPhrases {
  /** For example `peer port`. */
  readonly name: string;
  /** The consequence of an expired certificate. */
  readonly refusal: string;
}

/** The current TLS material of one port, and its periodic reloading. */
export class TlsFiles {
  readonly #paths: TlsPaths;
  readonly #words: PortPhrases;
  readonly #listeners = new Set<(material: TlsMaterial) => void>();
  #material: TlsMaterial;
  #timer: Timer | undefined;
  #isReloadFailing = false;
  /** The last expiry warning that was logged, and when. */
  #lastWarning: { readonly stage: ExpiryStage; readonly wallMs: number } | undefined;

  /** @param options `material` is what `loadMaterial` read from `paths`. */
  constructor(options: {
    readonly paths: TlsPaths;
    readonly material: TlsMaterial;
    readonly words: PortPhrases;
  }) {
    this.#paths = options.paths;
    this.#words = options.words;
    this.#material = options.material;
  }

  /** The material that new connections use. */
  get material(): TlsMaterial {
    return this.#material;
  }

  /** Whether the last periodic reload has failed, so that `material` is not that of the files. */
  get isReloadFailing(): boolean {
    return this.#isReloadFailing;
  }

  /** The expiry date of the certificate. */
  get validTo(): string {
    return validToOf(this.#material);
  }

  /** The earliest expiry in the certificate's chain, and among the CAs (Infinity without any). */
  get expiryMs(): { readonly certificate: number; readonly ca: number } {
    const { certificate, ca = "" } = this.#material;
    return { certificate: earliestExpiryMs(`${certificate}`), ca: earliestExpiryMs(`${ca}`) };
  }

  /**
   * Calls `listener` with each newly loaded material, for the lifetime of this object. If it
   * throws, the previous material stays in use.
   */
  onChange(listener: (material: TlsMaterial) => void): void {
    this.#listeners.add(listener);
  }

  /**
   * Reloads the files. `wallMs` is the current time, in milliseconds since the Unix epoch.
   * @returns whether the material changed.
   * @throws {OperatingError} `conflict` if the files cannot be used. The previous material stays in
   * use, and the next reload tries again.
   */
  async reload(wallMs: number): Promise<boolean> {
    const material = await readMaterial(this.#paths);
    if (isSameMaterial(material, this.#material)) return false;
    if (hasExpired(material, wallMs) && !hasExpired(this.#material, wallMs)) {
      const reason = `it expired on ${validToOf(material)}`;
      throw new OperatingError("conflict", `Cannot use ${this.#paths.certificatePath}: ${reason}`);
    }
    for (const listener of this.#listeners) listener(material);
    this.#material = material;
    return true;
  }

  /** Reloads the files periodically until `close`, and logs an expired or expiring certificate. */
  startReloading(options: {
    readonly clock: Clock;
    readonly logger: Logger;
    readonly onBug: (error: unknown) => void;
  }): void {
    this.#logExpiry(options);
    this.#timer = options.clock.startTimer(TLS_RELOAD_INTERVAL_MS, () => {
      const again = async (): Promise<void> => {
        await this.#reloadAndLog(options);
        if (this.#timer !== undefined) this.startReloading(options);
      };
      runInBackground(again(), options.onBug);
    });
  }

  /** Stops reloading. */
  close(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  /**
   * Logs an expired or expiring certificate once a day. Open connections keep working after expiry,
   * so it would otherwise go unnoticed until the next connection.
   */
  #logExpiry({ clock, logger }: { readonly clock: Clock; readonly logger: Logger }): void {
    const wallMs = clock.wallMs();
    const stage = stageOf(this.#material, wallMs);
    if (stage === "valid") return;
    if (stage === this.#lastWarning?.stage && wallMs - this.#lastWarning.wallMs < DAY_MS) return;
    this.#lastWarning = { stage, wallMs };
    const { name, refusal } = this.#words;
    const fields = { path: this.#paths.certificatePath, validTo: this.validTo };
    if (stage === "expired") {
      logger.error(`The certificate of the ${name} has expired: ${refusal}`, fields);
    } else {
      logger.warn(
        `The certificate of the ${name} expires soon: after that, ${refusal}`,
        fields,
      );
    }
  }

  async #reloadAndLog(
    { clock, logger }: { readonly clock: Clock; readonly logger: Logger },
  ): Promise<void> {
    const { name } = this.#words;
    try {
      if (await this.reload(clock.wallMs())) {
        logger.info(`Reloaded the certificates of the ${name}`);
      }
      this.#isReloadFailing = false;
    } catch (error) {
      if (!(error instanceof OperatingError)) throw error;
      this.#isReloadFailing = true;
      logger.warn(`Cannot reload the certificates of the ${name}; keeping the current ones`, {
        error,
      });
    }
  }
}

/** Loads the files at startup. @throws {FatalError} (1) if they cannot be used. */
export function loadMaterial(paths: TlsPaths): Promise<TlsMaterial> {
  return orFatal(readMaterial(paths));
}

/** Loads a PEM file of CA certificates. @throws {FatalError} (1) if it cannot be used. */
export function loadCaCertificates(path: string): Promise<Buffer> {
  return orFatal(readAuthorities(path));
}

async function orFatal<Content>(reading: Promise<Content>): Promise<Content> {
  try {
    return await reading;
  } catch (error) {
    if (!(error instanceof OperatingError)) throw error;
    throw new FatalError(1, error.message, { cause: error });
  }
}

async function readMaterial(paths: TlsPaths): Promise<TlsMaterial> {
  const { certificatePath, keyPath, caPath } = paths;
  const certificate = await readPem(certificatePath, "certificate");
  const key = await readPem(keyPath, "private key");
  const ca = caPath === undefined ? undefined : await readAuthorities(caPath);
  const parsed = parse(certificatePath, () => new X509Certificate(certificate));
  const privateKey = parse(keyPath, () => createPrivateKey(key));
  if (!parsed.checkPrivateKey(privateKey)) {
    throw new OperatingError(
      "conflict",
      `Cannot use ${keyPath}: it does not match the certificate ${certificatePath}`,
    );
  }
  if (paths.verifiesClients === true && isServerOnly(parsed)) {
    throw new OperatingError(
      "conflict",
      `Cannot use ${certificatePath}: it is a server-only certificate, but nodes also use it as a client certificate ` +
        "(extendedKeyUsage must include serverAuth and clientAuth)",
    );
  }
  return { certificate, key, ca };
}

async function readAuthorities(path: string): Promise<Buffer> {
  const ca = await readPem(path, "certificate");
  parse(path, () => new X509Certificate(ca));
  return ca;
}

/**
 * Searches the DER bytes, because Deno does not expose extendedKeyUsage. A certificate without that
 * extension is valid for any use.
 */
function isServerOnly({ raw }: X509Certificate): boolean {
  return raw.includes(EXTENDED_KEY_USAGE) && !raw.includes(CLIENT_AUTH) && !raw.includes(ANY_USAGE);
}

async function readPem(path: string, kind: PemKind): Promise<Buffer> {
  try {
    return Buffer.from(extractPem(await Deno.readFile(path), kind));
  } catch (error) {
    const verb = error instanceof InvalidPemError ? "use" : "read";
    throw new OperatingError("conflict", `Cannot ${verb} ${path}: ${messageOf(error)}`, {
      cause: error,
    });
  }
}

/** Reports any error of the parser as an invalid file. */
function parse<T>(path: string, parser: () => T): T {
  try {
    return parser();
  } catch (error) {
    throw new OperatingError(
      "conflict",
      `Cannot use ${path}: its PEM block is damaged or of an unsupported type`,
      {
        cause: error,
      },
    );
  }
}

function validToOf({ certificate }: TlsMaterial): string {
  return new X509Certificate(certificate).validTo;
}

function hasExpired(material: TlsMaterial, wallMs: number): boolean {
  return Date.parse(validToOf(material)) < wallMs;
}

function stageOf({ certificate }: TlsMaterial, wallMs: number): ExpiryStage {
  const { validFrom, validTo } = new X509Certificate(certificate);
  const endMs = Date.parse(validTo);
  if (endMs < wallMs) return "expired";
  const lifeMs = endMs - Date.parse(validFrom);
  return endMs - wallMs < Math.min(lifeMs * EXPIRY_WARNING_FRACTION, EXPIRY_WARNING_MS_MAX)
    ? "expiring"
    : "valid";
}

function isSameMaterial(left: TlsMaterial, right: TlsMaterial): boolean {
  return left.certificate.equals(right.certificate) && left.key.equals(right.key) &&
    (left.ca ?? Buffer.alloc(0)).equals(right.ca ?? Buffer.alloc(0));
}
