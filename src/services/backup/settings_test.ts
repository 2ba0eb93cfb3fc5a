/**
 * Tests parsing of rqlite's backup and restore files, and the errors for invalid ones.
 */
import { deepStrictEqual, doesNotMatch, throws } from "node:assert/strict";
import {
  backupName,
  parseBackupSettings,
  parseRestoreSettings,
  parseStorageUrl,
} from "./settings.ts";
import { sourceOf } from "./testing/settings_source.ts";

const ENVIRONMENT = { KEY: "AKIA", SECRET: 'a"b\\', BUCKET: "backups" };

const S3 = `{
  "version": 1,
  "type": "s3",
  "interval": "5m",
  "timestamp": true,
  "sub": {
    "access_key_id": "$KEY",
    "secret_access_key": "\${SECRET}",
    "endpoint": "storage.example",
    "region": "eu-central-1",
    "bucket": "$BUCKET",
    "path": "/a/db.sqlite3.gz",
    "force_path_style": true
  }
}`;

Deno.test("parseBackupSettings() reads rqlite's files, and expands environment variables", () => {
  deepStrictEqual(parseBackupSettings(sourceOf(S3, ENVIRONMENT)), {
    intervalMs: 300_000,
    compress: true,
    vacuum: false,
    recipients: [],
    timestamp: true,
    storage: {
      type: "s3",
      endpoint: "https://storage.example",
      region: "eu-central-1",
      keys: { accessKeyId: "AKIA", secretAccessKey: 'a"b\\', sessionToken: undefined },
      caBundlePath: undefined,
      bucket: "backups",
      path: "a/db.sqlite3.gz",
      forcePathStyle: true,
    },
  });
  const file = '{"version":1,"type":"file","interval":"1s","no_compress":true,"vacuum":true,' +
    '"sub":{"dir":"/backups","name":"db.sqlite"}}';
  deepStrictEqual(parseBackupSettings(sourceOf(file, {})), {
    intervalMs: 1000,
    compress: false,
    vacuum: true,
    recipients: [],
    timestamp: false,
    storage: { type: "file", folder: "/backups", name: "db.sqlite" },
  });
});

Deno.test("parseBackupSettings() uses the environment's session token only with the environment's key", () => {
  const role = { AWS_ACCESS_KEY_ID: "ROLE", AWS_SECRET_ACCESS_KEY: "a", AWS_SESSION_TOKEN: "b" };
  const tokenFor = (key: string): unknown => {
    const { storage } = parseBackupSettings(
      sourceOf(S3.replace("$KEY", key), { ...ENVIRONMENT, ...role }),
    );
    return storage.type === "s3" ? storage.keys?.sessionToken : "none";
  };
  deepStrictEqual(tokenFor("$KEY"), undefined);
  deepStrictEqual(tokenFor("$AWS_ACCESS_KEY_ID"), "b");
  deepStrictEqual(tokenFor(""), "b");
});

Deno.test("parseRestoreSettings() takes from the AWS variables what the file leaves out", () => {
  const read = (members: object, environment: Record<string, string>): unknown => {
    const sub = { bucket: "b", path: "p", ...members };
    const text = JSON.stringify({ version: 1, type: "s3", sub });
    const { storage } = parseRestoreSettings(sourceOf(text, environment));
    return storage.type === "s3" && [storage.region, storage.endpoint, storage.keys];
  };
  const general = { AWS_DEFAULT_REGION: "r3", AWS_ENDPOINT_URL: "http://e3" };
  const all = { ...general, AWS_REGION: "r2", AWS_ENDPOINT_URL_S3: "http://e2" };
  deepStrictEqual(read({}, {}), [undefined, undefined, undefined]);
  deepStrictEqual(read({}, general), ["r3", "http://e3", undefined]);
  deepStrictEqual(read({}, all), ["r2", "http://e2", undefined]);
  deepStrictEqual(read({ region: "r1", endpoint: "e1" }, all), ["r1", "https://e1", undefined]);
  const ignoring = { ...all, AWS_IGNORE_CONFIGURED_ENDPOINT_URLS: "true" };
  deepStrictEqual(read({}, ignoring), ["r2", undefined, undefined]);
  throws(() => read({}, { AWS_ENDPOINT_URL: "a b" }), /: AWS_ENDPOINT_URL must be a host or a URL/);
});

Deno.test("parseBackupSettings() reports invalid settings without revealing secrets", () => {
  const cases: [string, RegExp][] = [
    [S3.replace(",", ""), /invalid JSON at line 3, column 3: expected a comma or }$/],
    ["[]", /the file must be a JSON object$/],
    [S3.replace("1,", "2,"), /version must be 1$/],
    [S3.replace("5m", "0s"), /interval must be a duration such as 5m$/],
    [S3.replace('"s3"', '"ftp"'), /type must be s3, gcs or file, not "ftp"$/],
    [S3.replace("$KEY", ""), /sub.access_key_id is missing; set both keys or neither$/],
    [S3.replace("$BUCKET", ""), /sub.bucket is missing$/],
    [S3.replace('"eu-central-1"', "1"), /region must be a string$/],
    [S3.replace("storage.example", "a b"), /sub.endpoint must be a host or a URL, without a user$/],
    [S3.replace("storage.example", "http://u:a%22b@s"), /sub.endpoint must be .* without a user$/],
  ];
  for (const [text, message] of cases) {
    const check = (error: Error): boolean => {
      doesNotMatch(error.message, /a"b/);
      return message.test(error.message);
    };
    throws(() => parseBackupSettings(sourceOf(text, ENVIRONMENT)), check, `${message}`);
  }
  const folder = S3.replace("/db.sqlite3.gz", "/");
  // With timestamps, a path that ends with a slash is valid.
  deepStrictEqual(parseBackupSettings(sourceOf(folder, ENVIRONMENT)).storage.type, "s3");
  const unnamed = /sub.path must end with the backup's name, not with a slash$/;
  throws(
    () => parseBackupSettings(sourceOf(folder.replace("true", "false"), ENVIRONMENT)),
    unnamed,
  );
  const file = (sub: object): string =>
    JSON.stringify({ version: 1, type: "file", interval: "1s", sub });
  throws(
    () => parseBackupSettings(sourceOf(file({ dir: "a", name: "b" }), {})),
    /an absolute path$/,
  );
  throws(
    () => parseBackupSettings(sourceOf(file({ dir: "/a", name: "../b" }), {})),
    /a plain file name$/,
  );
});

Deno.test("parseRestoreSettings() reads rqlite's files, and reports invalid settings", () => {
  const sub = { dir: "/backups", name: "db.gz" };
  const storage = { type: "file", folder: "/backups", name: "db.gz" };
  const read = (members: object): unknown =>
    parseRestoreSettings(
      sourceOf(JSON.stringify({ version: 1, type: "file", sub, ...members }), {}),
    );
  deepStrictEqual(read({}), {
    timeoutMs: 600_000,
    continuesOnFailure: false,
    acceptsLoss: false,
    timestamp: false,
    identityPath: undefined,
    cluster: "",
    storage,
  });
  deepStrictEqual(read({ timeout: "30s", continue_on_failure: true, identity_file: "/key" }), {
    timeoutMs: 30_000,
    continuesOnFailure: true,
    acceptsLoss: false,
    timestamp: false,
    identityPath: "/key",
    cluster: "",
    storage,
  });
  deepStrictEqual(parseRestoreSettings(sourceOf(S3, ENVIRONMENT)).storage.type, "s3");
  const folder = S3.replace("/db.sqlite3.gz", "/");
  deepStrictEqual(parseRestoreSettings(sourceOf(folder, ENVIRONMENT)).timestamp, true);
  // Without timestamps, a folder locates a history.
  const history = parseRestoreSettings(sourceOf(folder.replace("true", "false"), ENVIRONMENT));
  deepStrictEqual([history.timestamp, backupName(history.storage)], [false, ""]);
  deepStrictEqual(read({ sub: { dir: "/backups" }, cluster: "3f" }), {
    ...read({}) as object,
    cluster: "3f",
    storage: { ...storage, name: "" },
  });
  throws(() => read({ identity_file: "AGE-SECRET-KEY-1X" }), /path of a key file, not the key$/);
  const reason = "timeout must be a duration such as 30m, at most two weeks";
  for (const timeout of ["0s", "soon", "337h"]) {
    throws(() => read({ timeout }), {
      message: `Cannot use backup.json: ${reason}`,
    });
  }
});

Deno.test("parseBackupSettings() rejects recipients that would leave backups unencrypted", () => {
  const sub = { dir: "/backups", name: "db" };
  const read = (members: object): readonly string[] => {
    const text = JSON.stringify({ type: "file", interval: "1s", sub, ...members });
    return parseBackupSettings({ ...sourceOf(text, {}), warn: () => undefined }).recipients;
  };
  const list = ["age1a", "age1b"];
  deepStrictEqual(read({ Recipients: ["age1a", "age1b\n"] }), list);
  for (const recipients of [[], null, "", "age1a", true, [1], {}]) {
    throws(() => read({ recipients }), /recipients must be a list/);
  }
  for (const key of ["recipient", "recepients", "recipents", "age_recipients", "recipients_file"]) {
    throws(() => read({ [key]: list }), new RegExp(`unknown key "${key}" in the file`));
  }
  throws(() => read({ sub: { ...sub, recipients: list } }), /unknown key "recipients" in sub/);
});

Deno.test("parseStorageUrl() tells buckets from paths, and names what is wrong with a URL", () => {
  const parse = (url: string, environment = {}): unknown =>
    parseStorageUrl(url, { flag: "-history", environment });
  for (const path of ["history", "./s3://b", "/mnt/a://b", "a:b"]) {
    deepStrictEqual(parse(path), undefined);
  }
  deepStrictEqual(parse("GS://b/a%20b/", { STORAGE_EMULATOR_HOST: "emulator:1" }), {
    ...{ type: "gcs", bucket: "b", path: "a%20b/" },
    ...{ endpoint: "http://emulator:1", credentialsPath: undefined },
  });
  for (const url of ["s3://", "s3:///p", "s3:/b/p", "s3://k:s@b/p", "s3://h:9/b", "s3://b/p?x=y"]) {
    throws(() => parse(url), /it must be s3:\/\/BUCKET\/PATH/);
  }
  for (const url of ["file:///p", "gcs://b", "s3a://b"]) throws(() => parse(url), /not supported/);
  throws(() => parse("gs://b/p"), /GOOGLE_APPLICATION_CREDENTIALS must name/);
});

Deno.test("parseBackupSettings() refuses encryption that the storage would not apply", () => {
  const s3 = { bucket: "b", path: "p" };
  const gcs = { bucket: "b", name: "n", credentials_path: "k" };
  const version = "projects/p/locations/l/keyRings/r/cryptoKeys/k/cryptoKeyVersions/1";
  for (
    const [type, sub, reason] of [
      ["s3", { ...s3, server_side_encryption: "aes256" }, /must be one of AES256, aws:kms, /],
      ["s3", { ...s3, sse_kms_key_id: "k" }, /sse_kms_key_id needs/],
      [
        "s3",
        { ...s3, server_side_encryption: "AES256", sse_kms_key_id: "k" },
        /sse_kms_key_id needs/,
      ],
      [
        "s3",
        { ...s3, server_side_encryption: "aws:kms", sse_kms_key_id: "k\n" },
        /id, alias or ARN/,
      ],
      ["s3", { ...s3, kms_key_name: "k" }, /unknown key "kms_key_name" in sub/],
      ["gcs", { ...gcs, kms_key_name: version }, /kms_key_name must be projects/],
      ["file", { dir: "/d", name: "n", server_side_encryption: "AES256" }, /unknown key/],
    ] as const
  ) {
    throws(
      () => parseBackupSettings(sourceOf(JSON.stringify({ type, interval: "1m", sub }))),
      reason,
    );
  }
});
