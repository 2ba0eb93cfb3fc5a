/**
 * The certificate, key and CA certificates of one port: read from files, checked to belong together, and read again
 * while the node runs. A half-written file, a key of another certificate, or an expired certificate never replaces
 * good ones. Invariant: `material` is always a certificate and its own key.
 * Not here: what a port makes of them (peer_credentials.ts, http/server/server.ts).
 */
import { Buffer } from "node:buffer";
import { createPrivateKey, X509Certificate } from "node:crypto";
import { FatalError, messageOf, OperatingError } from "../../base/errors.ts";
import { runInBackground } from "../../base/background.ts";
import type { Clock, Timer } from "../../os/clock.ts";
import type { Logger } from "../../telemetry/logger.ts";
import { TLS_RELOAD_INTERVAL_MS } from "../limits.ts";

const DAY_MS = 86_400_000;

/** The log warns when this share of a certificate's life is left, but at most so many milliseconds before the end. */
const LAST_SHARE = 0.1;
const LAST_MS_MAX = 14 * DAY_MS;

/** Identifiers in DER: the extension that lists what a certificate may be used for, and two of these uses. */
const EXTENDED_KEY_USAGE = Buffer.from("0603551d25", "hex");
const CLIENT_AUTH = Buffer.from("06082b06010505070302", "hex");
const ANY_USAGE = Buffer.from("0604551d2500", "hex");

type Stage = "good" | "ending" | "over";

/** Where they are. */
export interface TlsPaths {
  /** PEM, the node's own certificate first, then those between it and the authority. */
  readonly certificatePath: string;
  /** PEM, not encrypted. */
  readonly keyPath: string;
  /** PEM, those who vouch for whoever connects; undefined: those that the runtime trusts. */
  readonly caPath: string | undefined;
  /** Whether others like this one want a certificate of those who connect: then it has to be one for clients, too. */
  readonly verifiesClients?: boolean;
}

/** The content of the files, PEM. */
export interface TlsMaterial {
  readonly certificate: Buffer;
  readonly key: Buffer;
  readonly ca: Buffer | undefined;
}

/** What the log says of a port. */
export interface PortWords {
  /** `peer port`. */
  readonly name: string;
  /** What comes of a certificate that has run out. */
  readonly refusal: string;
}

/** See the file's header. */
export class TlsFiles {
  readonly #paths: TlsPaths;
  readonly #words: PortWords;
  readonly #listeners = new Set<(material: TlsMaterial) => void>();
  #material: TlsMaterial;
  #timer: Timer | undefined;
  /** What the log was told last of the certificate's end, and when. */
  #told: { readonly stage: Stage; readonly wallMs: number } | undefined;

  /** @param options `material` is what `loadMaterial` read from `paths`. */
  constructor(options: {
    readonly paths: TlsPaths;
    readonly material: TlsMaterial;
    readonly words: PortWords;
  }) {
    this.#paths = options.paths;
    this.#words = options.words;
    this.#material = options.material;
  }

  /** What new connections use. */
  get material(): TlsMaterial {
    return this.#material;
  }

  /** When the certificate runs out, as it says itself. */
  get validTo(): string {
    return validToOf(this.#material);
  }

  /** Calls `listener` with each new material, as long as this object lives; where it throws, the old one stays. */
  onChange(listener: (material: TlsMaterial) => void): void {
    this.#listeners.add(listener);
  }

  /**
   * Reads the files again. `wallMs` is now, in milliseconds since 1970.
   * @returns whether there was anything new.
   * @throws {OperatingError} `conflict` when they cannot be used: what was there stays, and they are tried again.
   */
  async reload(wallMs: number): Promise<boolean> {
    const material = await readMaterial(this.#paths);
    if (isSameMaterial(material, this.#material)) return false;
    if (hasRunOut(material, wallMs) && !hasRunOut(this.#material, wallMs)) {
      const reason = `it has run out on ${validToOf(material)}`;
      throw new OperatingError("conflict", `Cannot use ${this.#paths.certificatePath}: ${reason}`);
    }
    for (const listener of this.#listeners) listener(material);
    this.#material = material;
    return true;
  }

  /** Reads the files again now and then, until `close`, and tells of a certificate that has run out. */
  startReloading(options: {
    readonly clock: Clock;
    readonly logger: Logger;
    readonly onBug: (error: unknown) => void;
  }): void {
    this.#tellOfEnd(options);
    this.#timer = options.clock.startTimer(TLS_RELOAD_INTERVAL_MS, () => {
      const again = async (): Promise<void> => {
        await this.#reloadAndTell(options);
        if (this.#timer !== undefined) this.startReloading(options);
      };
      runInBackground(again(), options.onBug);
    });
  }

  /** Reads no more. */
  close(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  /** Warns once a day: open connections go on with an expired certificate, so nobody notices until the next one. */
  #tellOfEnd({ clock, logger }: { readonly clock: Clock; readonly logger: Logger }): void {
    const wallMs = clock.wallMs();
    const stage = stageOf(this.#material, wallMs);
    if (stage === "good") return;
    if (stage === this.#told?.stage && wallMs - this.#told.wallMs < DAY_MS) return;
    this.#told = { stage, wallMs };
    const { name, refusal } = this.#words;
    const facts = { path: this.#paths.certificatePath, validTo: this.validTo };
    if (stage === "over") {
      logger.error(`The certificate of the ${name} has run out: ${refusal}`, facts);
    } else logger.warn(`The certificate of the ${name} runs out soon: then ${refusal}`, facts);
  }

  async #reloadAndTell(
    { clock, logger }: { readonly clock: Clock; readonly logger: Logger },
  ): Promise<void> {
    const { name } = this.#words;
    try {
      if (await this.reload(clock.wallMs())) {
        logger.info(`Certificates of the ${name} were read again`);
      }
    } catch (error) {
      if (!(error instanceof OperatingError)) throw error;
      logger.warn(`Certificates of the ${name} stay as they were`, { error });
    }
  }
}

/** Reads the files for the first time. @throws {FatalError} (1) when they cannot be used. */
export function loadMaterial(paths: TlsPaths): Promise<TlsMaterial> {
  return orFatal(readMaterial(paths));
}

/** Reads a file with those who vouch for others, PEM. @throws {FatalError} (1) when it cannot be used. */
export function loadAuthorities(path: string): Promise<Buffer> {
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
  const certificate = await readPem(certificatePath);
  const key = await readPem(keyPath);
  const ca = caPath === undefined ? undefined : await readAuthorities(caPath);
  const parsed = parse(certificatePath, () => new X509Certificate(certificate));
  const privateKey = parse(keyPath, () => createPrivateKey(key));
  if (!parsed.checkPrivateKey(privateKey)) {
    throw new OperatingError(
      "conflict",
      `Cannot use ${keyPath}: not the key of ${certificatePath}`,
    );
  }
  if (paths.verifiesClients === true && isForServersAlone(parsed)) {
    throw new OperatingError(
      "conflict",
      `Cannot use ${certificatePath}: it is for servers alone, and other nodes want it of this one as their client ` +
        "(extendedKeyUsage: serverAuth, clientAuth)",
    );
  }
  return { certificate, key, ca };
}

async function readAuthorities(path: string): Promise<Buffer> {
  const ca = await readPem(path);
  parse(path, () => new X509Certificate(ca));
  return ca;
}

/** By the bytes of its identifiers, as the runtime does not tell. A certificate that lists no uses is for all. */
function isForServersAlone({ raw }: X509Certificate): boolean {
  return raw.includes(EXTENDED_KEY_USAGE) && !raw.includes(CLIENT_AUTH) && !raw.includes(ANY_USAGE);
}

async function readPem(path: string): Promise<Buffer> {
  try {
    return Buffer.from(await Deno.readFile(path));
  } catch (error) {
    const reason = messageOf(error);
    throw new OperatingError("conflict", `Cannot read ${path}: ${reason}`, { cause: error });
  }
}

/** Whatever the parser throws, the file is what is wrong. */
function parse<T>(path: string, parser: () => T): T {
  try {
    return parser();
  } catch (error) {
    throw new OperatingError("conflict", `Cannot use ${path}: not a PEM file of this kind`, {
      cause: error,
    });
  }
}

function validToOf({ certificate }: TlsMaterial): string {
  return new X509Certificate(certificate).validTo;
}

function hasRunOut(material: TlsMaterial, wallMs: number): boolean {
  return Date.parse(validToOf(material)) < wallMs;
}

function stageOf({ certificate }: TlsMaterial, wallMs: number): Stage {
  const { validFrom, validTo } = new X509Certificate(certificate);
  const endMs = Date.parse(validTo);
  if (endMs < wallMs) return "over";
  const lifeMs = endMs - Date.parse(validFrom);
  return endMs - wallMs < Math.min(lifeMs * LAST_SHARE, LAST_MS_MAX) ? "ending" : "good";
}

function isSameMaterial(left: TlsMaterial, right: TlsMaterial): boolean {
  return left.certificate.equals(right.certificate) && left.key.equals(right.key) &&
    (left.ca ?? Buffer.alloc(0)).equals(right.ca ?? Buffer.alloc(0));
}
