/**
 * `dust token DIR`: prints a token that nodes with `--auth-jwt-key-file` accept, and first creates
 * the key pair if there is none. Only the token goes to standard output.
 */
import * as jose from "jose";
import { parseDuration } from "../base/formats/duration.ts";
import { FatalError } from "../base/errors/errors.ts";
import { nameProblem } from "../base/names/named_database.ts";
import { extractPem, InvalidPemError } from "../base/formats/pem.ts";
import { shellWord } from "../base/messages/shell_word.ts";
import { choiceFlag, type Flag, textFlag } from "../config/flag.ts";
import { formatFlags } from "../config/flag_help.ts";
import { parseFlags } from "../config/flag_parser.ts";
import { print } from "./print.ts";
import {
  attempt,
  exists,
  lockFolder,
  PRIVATE_MODE,
  runSetup,
  writeAtomically,
} from "./setup_command.ts";
import { ANY } from "../api/auth/token_claims.ts";

const ALGORITHM = "EdDSA";
const PRIVATE_FILE = "private.pem";
const PUBLIC_FILE = "public.pem";
const PUBLIC_MODE = 0o644;
const DAY_MS = 86_400_000;

const FLAGS = {
  "access": choiceFlag({
    group: "Token",
    repeat: "is refused",
    choices: ["rw", "ro"],
    initial: "rw",
    description: "What the token allows: reads and writes, or only reads",
  }),
  "expires": textFlag({
    group: "Token",
    placeholder: "DURATION",
    initial: "never",
    description: "How long the token is valid, such as 15m, 12h or 90d",
  }),
  "db": optionalText("NAME", "The database that it opens; * for all but the default one"),
  "epoch": optionalText("EPOCH", "The epoch of that database, which dust db config shows"),
} as const;

const USAGE = "Usage: dust token [flags] DIR";

/** Runs the command. @returns the exit status. */
export async function token(argv: readonly string[]): Promise<number> {
  const wrong = (text: string): number => print(Deno.stderr, `${text}\n${USAGE}\n`, 64);
  const parsed = parseFlags(FLAGS, { argv });
  if (parsed.kind === "help") return print(Deno.stdout, help());
  if (parsed.kind === "wrong") return wrong(parsed.message);
  const {
    operands: [path = "", excess],
    values: { access, expires, db, epoch = db === ANY ? ANY : undefined },
  } = parsed;
  if (path === "") return wrong("Give the folder of the key pair, which is created if need be");
  if (excess !== undefined) return wrong(`Unexpected argument: ${excess}`);
  const lifetimeMs = lifetimeMsOf(expires);
  if (lifetimeMs === undefined || lifetimeMs < 1000) {
    return wrong(`Flag --expires needs at least 1s, such as 15m, 12h or 90d, not "${expires}"`);
  }
  const problem = db === undefined || db === ANY ? undefined : nameProblem(db);
  if (problem !== undefined) return wrong(problem);
  if (!db !== !epoch || (db === ANY) !== (epoch === ANY)) {
    return wrong("Give --db NAME with its --epoch, or --db '*' alone");
  }
  return await runSetup(async () => {
    const isFile = exists(path) && attempt(`read ${path}`, () => !Deno.statSync(path).isDirectory);
    const key = isFile ? await readPrivateKey(path) : await openKeyPair(path);
    const unsigned = new jose.SignJWT({ a: access, id: db, epoch })
      .setProtectedHeader({ alg: ALGORITHM, typ: "JWT" }).setIssuedAt();
    if (lifetimeMs < Infinity) {
      unsigned.setExpirationTime(Math.ceil((Date.now() + lifetimeMs) / 1000));
    }
    print(Deno.stdout, `${await unsigned.sign(key)}\n`);
  });
}

function optionalText(placeholder: string, description: string): Flag<string | undefined> {
  const flag = textFlag({ group: "Token", repeat: "is refused", placeholder, description });
  return { ...flag, defaultValue: undefined };
}

function lifetimeMsOf(text: string): number | undefined {
  if (text === "never") return Infinity;
  return /^\d{1,5}d$/.test(text) ? Number.parseInt(text) * DAY_MS : parseDuration(text);
}

/** Creates what is missing of the pair, and replaces nothing. @returns the private key. */
async function openKeyPair(folder: string): Promise<CryptoKey> {
  attempt(`create ${folder}`, () => Deno.mkdirSync(folder, { recursive: true }));
  using _lock = await lockFolder(folder);
  const prefix = folder.replace(/\/*$/, "/");
  const [privatePath, publicPath] = [prefix + PRIVATE_FILE, prefix + PUBLIC_FILE];
  if (!exists(privatePath)) {
    if (exists(publicPath)) {
      const advice = "run this where that file is, or name a new folder for a new key pair";
      throw new FatalError(1, `Cannot sign: ${privatePath} is missing; ${advice}`);
    }
    const { privateKey } = await jose.generateKeyPair(ALGORITHM, { extractable: true });
    writeAtomically(privatePath, `${await jose.exportPKCS8(privateKey)}\n`, PRIVATE_MODE);
    print(Deno.stderr, `Created ${privatePath}. Keep it secret, and off the nodes.\n`);
  }
  const key = await readPrivateKey(privatePath);
  if (!exists(publicPath)) {
    const { x = "" } = await jose.exportJWK(key);
    const publicKey = await jose.importJWK({ kty: "OKP" as const, crv: "Ed25519", x }, ALGORITHM);
    writeAtomically(publicPath, `${await jose.exportSPKI(publicKey)}\n`, PUBLIC_MODE);
    const flag = `--auth-jwt-key-file ${shellWord(publicPath)}`;
    print(Deno.stderr, `Created ${publicPath}. Start every node with ${flag}\n`);
  }
  return key;
}

/** @throws {FatalError} (1) */
async function readPrivateKey(path: string): Promise<CryptoKey> {
  const bytes = attempt(`read ${path}`, () => Deno.readFileSync(path));
  try {
    return await jose.importPKCS8(extractPem(bytes, "private key"), ALGORITHM, {
      extractable: true,
    });
  } catch (cause) {
    // jose and Web Crypto report an unusable key with errors of several classes.
    const reason = cause instanceof InvalidPemError
      ? cause.message
      : "it is not an Ed25519 private key";
    throw new FatalError(1, `Cannot sign with ${path}: ${reason}`, { cause });
  }
}

function help(): string {
  return `${USAGE}

Prints a token (JWT) for clients, signed with DIR/${PRIVATE_FILE}. If DIR has no key pair, it is created
first. Nodes accept the token if they are started with --auth-jwt-key-file DIR/${PUBLIC_FILE}.

To sign with an Ed25519 private key from elsewhere, give its PEM file in place of DIR.

Exit status: 0 done, 1 failed, 64 usage error.

${formatFlags(FLAGS)}`;
}
