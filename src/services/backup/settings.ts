/**
 * Parses the configuration files of `--auto-backup` (what to back up, how often, and where to) and
 * `--auto-restore` (where a new cluster gets its initial data). The formats are rqlite's.
 */
import { parseDuration } from "../../base/formats/duration.ts";
import { FatalError } from "../../base/errors/errors.ts";
import {
  booleanField,
  durationField,
  InvalidSettingsError,
  type JsonFields,
  parseSettings,
  type SettingsFile,
  type SettingsSource,
  stringField,
} from "../../base/formats/settings_file.ts";
import { schemeOf } from "../../base/formats/url_scheme.ts";

/** The contents of the `--auto-backup` file. */
export interface BackupSettings {
  readonly intervalMs: number;
  readonly compress: boolean;
  readonly vacuum: boolean;
  /** Whether each backup's name gets a timestamp prefix, instead of replacing the previous one. */
  readonly timestamp: boolean;
  /** Only with `timestamp`. Without it, no backup is deleted. */
  readonly retention?: RetentionSettings;
  /** The age public keys that backups are encrypted to; empty for no encryption. */
  readonly recipients: readonly string[];
  readonly storage: StorageSettings;
}

/** Which timestamped backups are kept: those that either rule keeps. At least one rule is set. */
export interface RetentionSettings {
  /** How many of the newest backups are kept. */
  readonly keepLast: number | undefined;
  /** Backups up to this much older than the newest are kept. */
  readonly keepWithinMs: number | undefined;
}

/** The contents of the `--auto-restore` file. */
export interface RestoreSettings {
  /** Timeout for downloading the backup. */
  readonly timeoutMs: number;
  /** Whether the cluster starts empty if the restore fails. */
  readonly continuesOnFailure: boolean;
  /** Whether the cluster starts even if some named databases cannot be restored. */
  readonly acceptsLoss: boolean;
  /** Whether the newest timestamped backup is restored if none has the plain name. */
  readonly timestamp: boolean;
  /** The file with the age secret keys that open an encrypted backup. */
  readonly identityPath: string | undefined;
  /** For a history that several clusters share: the start of a cluster id. Otherwise "". */
  readonly cluster: string;
  /** Locates a backup, or else the folder of a history. */
  readonly storage: StorageSettings;
}

/** The contents of the `--history` file. */
export interface HistorySettings {
  /** How long after its commit a write may be missing from the history. */
  readonly intervalMs: number;
  readonly recipients: readonly string[];
  readonly identityPath: string | undefined;
  /** Its path or name is the folder of the history. */
  readonly storage: StorageSettings;
}

/** Where backups are stored. */
export type StorageSettings = S3Settings | GcsSettings | FolderSettings;

/** A bucket in Amazon S3 or an S3-compatible service. */
export interface S3Settings {
  readonly type: "s3";
  /** A URL; undefined for Amazon S3. */
  readonly endpoint: string | undefined;
  /** Undefined if neither the file nor the environment names one. */
  readonly region: string | undefined;
  /** Undefined selects the standard chain of AWS credentials. */
  readonly keys: AwsKeys | undefined;
  /** A PEM file with further trusted CAs. */
  readonly caBundlePath: string | undefined;
  readonly bucket: string;
  /** The object key, which may contain slashes. */
  readonly path: string;
  /** Whether the bucket name goes in the URL's path instead of its host name. */
  readonly forcePathStyle: boolean;
  /** How S3 encrypts each upload; absent for the bucket's default. */
  readonly encryption?: S3Encryption;
}

export interface S3Encryption {
  readonly algorithm: typeof S3_ALGORITHMS[number];
  /** Only for KMS; undefined for the key that AWS manages. */
  readonly keyId: string | undefined;
}

export interface AwsKeys {
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
  readonly sessionToken: string | undefined;
}

/** A bucket in Google Cloud Storage. */
export interface GcsSettings {
  readonly type: "gcs";
  /** A URL without a trailing slash; undefined for Google's. */
  readonly endpoint: string | undefined;
  readonly bucket: string;
  /** The object name, which may contain slashes. */
  readonly path: string;
  /** The key file of a service account. Only an emulator needs none. */
  readonly credentialsPath: string | undefined;
  /** The Cloud KMS key that encrypts each upload; absent for the bucket's default. */
  readonly kmsKeyName?: string;
}

/** A local or mounted directory. */
export interface FolderSettings {
  readonly type: "file";
  /** An absolute path. */
  readonly folder: string;
  readonly name: string;
}

type Environment = Readonly<Record<string, string>>;

/** The keys of both files: one file may serve both flags. */
const KEYS = [
  "version",
  "type",
  "sub",
  "interval",
  "timestamp",
  "no_compress",
  "vacuum",
  "retention",
  "recipients",
  "identity_file",
  "timeout",
  "continue_on_failure",
  "accept_loss",
  "cluster",
];
const S3_KEYS = [
  "endpoint",
  "region",
  "access_key_id",
  "secret_access_key",
  "bucket",
  "path",
  "force_path_style",
  "server_side_encryption",
  "sse_kms_key_id",
];
const GCS_KEYS = ["endpoint", "project_id", "bucket", "name", "credentials_path", "kms_key_name"];

const S3_ALGORITHMS = ["AES256", "aws:kms", "aws:kms:dsse"] as const;
/** GCS refuses the name of a key's version. */
const KMS_KEY_NAME = /^projects\/[^/]+\/locations\/[^/]+\/keyRings\/[^/]+\/cryptoKeys\/[^/]+$/;

/** The default intervals of a history. A bucket charges for each request. */
const FOLDER_INTERVAL_MS = 500;
const BUCKET_INTERVAL_MS = 10_000;
const HISTORY_INTERVAL_MS_MIN = 100;

const VERSION = 1;
const TIMEOUT_MS_DEFAULT = 600_000;
/** Stays below the longest delay that a timer supports, which is less than a month. */
const TIMEOUT_MS_MAX = 14 * 86_400_000;

/** @throws {FatalError} (status 1) that names the invalid field. */
export function parseBackupSettings(source: SettingsSource): BackupSettings {
  return parseSettings(source, (parsed) => {
    const file = fileOf(parsed);
    const intervalMs = durationField(file, "interval") ?? 0;
    // A bare number counts nanoseconds, so 300 is a mistake.
    if (!(intervalMs >= (typeof file.interval === "number" ? 1 : Number.MIN_VALUE))) {
      throw new InvalidSettingsError("interval must be a duration such as 5m");
    }
    const timestamp = booleanField(file, "timestamp");
    const storage = storageOf(file, parsed, source.environment ?? {});
    // With a timestamp prefix, even an empty name gives a valid object key.
    if (!timestamp) assertNamed(storage);
    const retention = retentionOf(file, parsed);
    if (retention !== undefined && !timestamp) {
      throw new InvalidSettingsError('retention needs "timestamp": true');
    }
    return {
      intervalMs,
      compress: !booleanField(file, "no_compress"),
      vacuum: booleanField(file, "vacuum"),
      timestamp,
      ...(retention === undefined ? {} : { retention }),
      recipients: recipientsOf(file, parsed),
      storage,
    };
  });
}

/** @throws {FatalError} (status 1) that names the invalid field. */
export function parseRestoreSettings(source: SettingsSource): RestoreSettings {
  return parseSettings(source, (parsed) => {
    const file = fileOf(parsed);
    const timeoutMs = durationField(file, "timeout") ?? TIMEOUT_MS_DEFAULT;
    if (!(timeoutMs > 0 && timeoutMs <= TIMEOUT_MS_MAX)) {
      throw new InvalidSettingsError("timeout must be a duration such as 30m, at most two weeks");
    }
    const continuesOnFailure = booleanField(file, "continue_on_failure");
    return {
      timeoutMs,
      continuesOnFailure,
      acceptsLoss: booleanField(file, "accept_loss"),
      // Any other value is ignored, as it was before restores used this key.
      timestamp: file.timestamp === true,
      identityPath: identityPathOf(file),
      cluster: stringField(file, "cluster"),
      storage: storageOf(file, parsed, source.environment ?? {}, "optional"),
    };
  });
}

/**
 * The storage at an `s3://` or `gs://` URL, with the variables that the providers' tools read. As for
 * those tools, the path is literal, without percent-encoding.
 * @returns undefined if `location` is not a URL.
 * @throws {FatalError} (1) for any other URL. It is not quoted, because it may hold a password.
 */
export function parseStorageUrl(
  location: string,
  { flag, environment }: { readonly flag: string; readonly environment: Environment },
): StorageSettings | undefined {
  const scheme = schemeOf(location);
  if (scheme === undefined) return undefined;
  try {
    if (scheme !== "s3" && scheme !== "gs") {
      throw new InvalidSettingsError(
        `the scheme ${scheme}:// is not supported; give s3://, gs://, a directory or a settings file`,
      );
    }
    const [, bucket, path = ""] = /^..:\/\/(\w[\w.-]*)(?:\/+([^?#]*))?$/.exec(location) ?? [];
    if (bucket === undefined) {
      throw new InvalidSettingsError(
        `it must be ${scheme}://BUCKET/PATH; keys, an endpoint and options go into variables or a settings file`,
      );
    }
    if (scheme === "gs") return { type: "gcs", bucket, path, ...gcsAccessOf(environment) };
    const s3 = s3Of({ bucket, path: `/${path}` }, environment);
    // Few compatible services have a host name for each bucket.
    return { ...s3, forcePathStyle: s3.endpoint !== undefined };
  } catch (cause) {
    if (!(cause instanceof InvalidSettingsError)) throw cause;
    throw new FatalError(1, `Cannot use the URL of ${flag}: ${cause.message}`, { cause });
  }
}

/** The settings of `--auto-restore` if it names a directory or a URL. */
export function defaultRestore(storage: StorageSettings): RestoreSettings {
  return {
    ...{ timeoutMs: TIMEOUT_MS_MAX, continuesOnFailure: false, timestamp: false, cluster: "" },
    ...{ acceptsLoss: false, identityPath: undefined, storage },
  };
}

/** @throws {FatalError} (status 1) that names the invalid field. */
export function parseHistorySettings(source: SettingsSource): HistorySettings {
  return parseSettings(source, (parsed) => {
    const file = fileOf(parsed);
    const storage = storageOf(file, parsed, source.environment ?? {}, "optional");
    const intervalMs = durationField(file, "interval") ?? defaultHistory(storage).intervalMs;
    if (!(intervalMs >= HISTORY_INTERVAL_MS_MIN)) {
      throw new InvalidSettingsError("interval must be a duration such as 10s, at least 100ms");
    }
    const recipients = recipientsOf(file, parsed);
    return { intervalMs, recipients, identityPath: identityPathOf(file), storage };
  });
}

/** The default settings of a history in `storage`. */
export function defaultHistory(storage: StorageSettings): HistorySettings {
  const intervalMs = storage.type === "file" ? FOLDER_INTERVAL_MS : BUCKET_INTERVAL_MS;
  return { intervalMs, recipients: [], identityPath: undefined, storage };
}

/** Takes the backup's name in `storage` for a folder, and locates `name` in that. */
export function storageInside(storage: StorageSettings, name: string): StorageSettings {
  const inside = (path: string): string => path === "" || path.endsWith("/") ? path : `${path}/`;
  if (storage.type !== "file") return { ...storage, path: inside(storage.path) + name };
  const folder = storage.name === "" ? storage.folder : inside(storage.folder) + storage.name;
  return { type: "file", folder, name };
}

/** The backup's file name within its folder, without any timestamp prefix. */
export function backupName(storage: StorageSettings): string {
  return storage.type === "file" ? storage.name : storage.path.replace(/^.*\//, "");
}

function fileOf({ json, fields }: SettingsFile): JsonFields {
  const file = fields(json, "the file", KEYS);
  // rqlite reads a missing version as 0, and accepts it.
  if ((file.version || VERSION) !== VERSION) throw new InvalidSettingsError("version must be 1");
  return file;
}

/** A key that ends with a slash is a folder: SeaweedFS acknowledges the upload, but drops it. */
function assertNamed(storage: StorageSettings): void {
  if (backupName(storage) !== "") return;
  const field = storage.type === "gcs" ? "sub.name" : "sub.path";
  throw new InvalidSettingsError(`${field} must end with the backup's name, not with a slash`);
}

function retentionOf(file: JsonFields, { fields }: SettingsFile): RetentionSettings | undefined {
  if (file.retention === undefined || file.retention === null) return undefined;
  const { keep_last: keepLast, keep_within: within } = fields(file.retention, "retention", [
    "keep_last",
    "keep_within",
  ]);
  if (keepLast === undefined && within === undefined) {
    throw new InvalidSettingsError("retention must have keep_last, keep_within or both");
  }
  const isCount = typeof keepLast === "number" && Number.isInteger(keepLast) && keepLast >= 1;
  if (keepLast !== undefined && !isCount) {
    throw new InvalidSettingsError("retention.keep_last must be a whole number, at least 1");
  }
  const keepWithinMs = typeof within === "string" ? parseDuration(within) : undefined;
  if (within !== undefined && !((keepWithinMs ?? 0) > 0)) {
    throw new InvalidSettingsError(
      "retention.keep_within must be a duration in hours, minutes or seconds, such as 168h",
    );
  }
  return { keepLast, keepWithinMs };
}

/**
 * Checks only the form of the list; `assertRecipients` checks the keys. An empty list is rejected:
 * ignoring it would store the data unencrypted.
 */
function recipientsOf(file: JsonFields, { warn }: SettingsFile): readonly string[] {
  const { recipients } = file;
  if (recipients === undefined) {
    if (file.identity_file) warn("without recipients nothing is encrypted, despite identity_file");
    return [];
  }
  const isList = Array.isArray(recipients) && recipients.length > 0 &&
    recipients.every((each) => typeof each === "string");
  if (isList) return recipients.map((each) => each.trim());
  throw new InvalidSettingsError(
    'recipients must be a list of one or more age public keys, such as ["age1..."]',
  );
}

function identityPathOf(file: JsonFields): string | undefined {
  const path = stringField(file, "identity_file");
  // Messages quote the path.
  if (/AGE-SECRET-KEY-/i.test(path)) {
    throw new InvalidSettingsError("identity_file must be the path of a key file, not the key");
  }
  return path || undefined;
}

function storageOf(
  file: JsonFields,
  { fields }: SettingsFile,
  environment: Environment,
  naming: "required" | "optional" = "required",
): StorageSettings {
  const type = stringField(file, "type");
  if (type === "s3") return s3Of(fields(file.sub, "sub", S3_KEYS), environment);
  if (type === "gcs") return gcsOf(fields(file.sub, "sub", GCS_KEYS));
  if (type !== "file") {
    throw new InvalidSettingsError(`type must be s3, gcs or file, not ${JSON.stringify(type)}`);
  }
  const sub = fields(file.sub, "sub", ["dir", "name"]);
  const folder = requiredText(sub, "dir");
  const name = naming === "required" ? requiredText(sub, "name") : stringField(sub, "name");
  if (!folder.startsWith("/")) throw new InvalidSettingsError("sub.dir must be an absolute path");
  if (name.includes("/") || name.startsWith(".")) {
    throw new InvalidSettingsError("sub.name must be a plain file name");
  }
  return { type, folder, name };
}

function s3Of(sub: JsonFields, environment: Environment): S3Settings {
  return {
    type: "s3",
    endpoint: s3EndpointOf(sub, environment),
    region: stringField(sub, "region") || environment.AWS_REGION ||
      environment.AWS_DEFAULT_REGION || undefined,
    keys: awsKeysOf(sub, environment),
    caBundlePath: environment.AWS_CA_BUNDLE || undefined,
    bucket: requiredText(sub, "bucket"),
    path: requiredText(sub, "path").replace(/^\/+/, ""),
    forcePathStyle: booleanField(sub, "force_path_style"),
    ...s3EncryptionOf(sub),
  };
}

function s3EncryptionOf(sub: JsonFields): Pick<S3Settings, "encryption"> {
  const given = stringField(sub, "server_side_encryption");
  const algorithm = S3_ALGORITHMS.find((each) => each === given);
  if (given !== "" && algorithm === undefined) {
    throw new InvalidSettingsError(
      `sub.server_side_encryption must be one of ${S3_ALGORITHMS.join(", ")}`,
    );
  }
  const keyId = stringField(sub, "sse_kms_key_id") || undefined;
  if (keyId !== undefined && !given.startsWith("aws:kms")) {
    throw new InvalidSettingsError(
      "sub.sse_kms_key_id needs a sub.server_side_encryption of aws:kms or aws:kms:dsse",
    );
  }
  if (/[^!-~]/.test(keyId ?? "")) {
    throw new InvalidSettingsError("sub.sse_kms_key_id must be the id, alias or ARN of a key");
  }
  return algorithm === undefined ? {} : { encryption: { algorithm, keyId } };
}

function s3EndpointOf(sub: JsonFields, environment: Environment): string | undefined {
  const variables = environment.AWS_IGNORE_CONFIGURED_ENDPOINT_URLS?.toLowerCase() === "true"
    ? []
    : ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"];
  const [source, endpoint] = [
    ["sub.endpoint", stringField(sub, "endpoint")],
    ...variables.map((name) => [name, environment[name]]),
  ].find(([, value]) => value) ?? [];
  if (endpoint === undefined) return undefined;
  const url = endpoint.includes("://") ? endpoint : `https://${endpoint}`;
  // Credentials in the URL would appear in logs and /status.
  if (!URL.canParse(url) || new URL(url).username !== "") {
    throw new InvalidSettingsError(`${source} must be a host or a URL, without a user`);
  }
  return url;
}

function awsKeysOf(sub: JsonFields, environment: Environment): AwsKeys | undefined {
  const [id, secret] = [stringField(sub, "access_key_id"), stringField(sub, "secret_access_key")];
  const accessKeyId = id || environment.AWS_ACCESS_KEY_ID;
  const secretAccessKey = secret || environment.AWS_SECRET_ACCESS_KEY;
  if (!accessKeyId || !secretAccessKey) {
    if (id === "" && secret === "") return undefined;
    // Half a pair is a mistake, which must not silently select another identity.
    const missing = accessKeyId ? "secret_access_key" : "access_key_id";
    throw new InvalidSettingsError(`sub.${missing} is missing; set both keys or neither`);
  }
  // The session token is valid only with the environment's key, and makes any other key fail.
  const isFromEnvironment = accessKeyId === environment.AWS_ACCESS_KEY_ID;
  const sessionToken = isFromEnvironment ? environment.AWS_SESSION_TOKEN || undefined : undefined;
  return { accessKeyId, secretAccessKey, sessionToken };
}

/** rqlite's `project_id` is ignored: only the creation of a bucket would need it. */
function gcsOf(sub: JsonFields): GcsSettings {
  const kmsKeyName = stringField(sub, "kms_key_name");
  if (kmsKeyName !== "" && !KMS_KEY_NAME.test(kmsKeyName)) {
    throw new InvalidSettingsError(
      "sub.kms_key_name must be projects/PROJECT/locations/LOCATION/keyRings/RING/cryptoKeys/KEY",
    );
  }
  return {
    type: "gcs",
    ...(kmsKeyName === "" ? {} : { kmsKeyName }),
    endpoint: gcsEndpointOf(stringField(sub, "endpoint"), { source: "sub.endpoint" }),
    bucket: requiredText(sub, "bucket"),
    path: requiredText(sub, "name"),
    credentialsPath: requiredText(sub, "credentials_path"),
  };
}

function gcsAccessOf(environment: Environment): Pick<GcsSettings, "endpoint" | "credentialsPath"> {
  const host = environment.STORAGE_EMULATOR_HOST ?? "";
  const url = host === "" || host.includes("://") ? host : `http://${host}`;
  const credentialsPath = environment.GOOGLE_APPLICATION_CREDENTIALS || undefined;
  if (credentialsPath === undefined && host === "") {
    throw new InvalidSettingsError(
      "GOOGLE_APPLICATION_CREDENTIALS must name the key file of a service account",
    );
  }
  return { endpoint: gcsEndpointOf(url, { source: "STORAGE_EMULATOR_HOST" }), credentialsPath };
}

function gcsEndpointOf(url: string, { source }: { readonly source: string }): string | undefined {
  const endpoint = url.replace(/\/+$/, "");
  if (endpoint !== "" && !(/^https?:\/\/[^@?#]+$/.test(endpoint) && URL.canParse(endpoint))) {
    throw new InvalidSettingsError(`${source} must be an http or https URL, without a user`);
  }
  return endpoint || undefined;
}

function requiredText(sub: JsonFields, name: string): string {
  const value = stringField(sub, name);
  if (value === "") throw new InvalidSettingsError(`sub.${name} is missing`);
  return value;
}
