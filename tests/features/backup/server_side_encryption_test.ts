/** The keys with which S3 and GCS encrypt backups and the history. */
import { deepStrictEqual, match, ok, rejects } from "node:assert/strict";
import { TemporaryFolder } from "../../../src/sqlite/testing/fixtures.ts";
import { eventually, mustExecute } from "../../support/cluster.ts";
import { FakeGcs } from "../../support/fakes/fake_gcs.ts";
import { FakeS3 } from "../../support/fakes/fake_s3.ts";
import { startNode } from "../../support/process.ts";

const ARN = "arn:aws:kms:eu-west-1:111122223333:key/1234abcd";
const KEY_NAME = "projects/p/locations/eu/keyRings/r/cryptoKeys/k";

/** The flags for backups and a history. `sub` gives the settings for an object's name. */
function flagsFor(folder: TemporaryFolder, type: string, sub: (name: string) => object): string[] {
  return ["auto-backup", "history"].map((flag) => {
    const path = folder.file(`${flag}.json`);
    Deno.writeTextFileSync(path, JSON.stringify({ type, interval: "200ms", sub: sub(flag) }));
    return `--${flag}=${path}`;
  });
}

/** Runs a node until it has stored a backup, a base and a segment. @returns its log. */
async function upload(
  flags: readonly string[],
  objects: ReadonlyMap<string, unknown>,
): Promise<string> {
  await using node = await startNode({ flags });
  await mustExecute({ node }, ["CREATE TABLE t(a)"]);
  await eventually(async () => {
    await mustExecute({ node }, ["INSERT INTO t VALUES(1)"]);
    const names = [...objects.keys()].join();
    return [/auto-backup/, /history\/.*_base_/, /history\/.*_log_/].every((each) =>
      each.test(names)
    );
  }, "the uploads");
  return node.log();
}

Deno.test("every object in S3 has the configured encryption", async () => {
  using folder = new TemporaryFolder();
  await using s3 = new FakeS3("backups");
  const found = new Set<string>();
  s3.outage = ({ method, headers }) => {
    const given = ["", "-aws-kms-key-id"].map((end) =>
      headers.get(`x-amz-server-side-encryption${end}`)
    );
    if (method === "PUT" || given[0] !== null) found.add([method, ...given].join(" "));
    return Promise.resolve(undefined);
  };
  const flagsWith = (encryption: object): string[] =>
    flagsFor(folder, "s3", (path) => ({
      ...{ endpoint: s3.endpoint, bucket: "backups", path },
      ...{ access_key_id: "KEY", secret_access_key: "SECRET", ...encryption },
    }));
  const log = await upload(
    flagsWith({ server_side_encryption: "aws:kms", sse_kms_key_id: ARN }),
    s3.objects,
  );
  deepStrictEqual([...found], [`PUT aws:kms ${ARN}`]);
  // This server ignores the headers.
  match(log, /has not confirmed sub.server_side_encryption/);
  await rejects(
    startNode({ flags: flagsWith({ server_side_encrypton: "AES256" }) }),
    /unknown key .*server_side_encrypton.* in sub; did you mean/,
  );
});

Deno.test("every object in GCS has the configured key", async () => {
  using folder = new TemporaryFolder();
  await using gcs = new FakeGcs("backups");
  Deno.writeTextFileSync(folder.file("key.json"), gcs.keyFile);
  const sub = {
    endpoint: gcs.endpoint,
    bucket: "backups",
    credentials_path: folder.file("key.json"),
  };
  await upload(
    flagsFor(folder, "gcs", (name) => ({ ...sub, name, kms_key_name: KEY_NAME })),
    gcs.objects,
  );
  const uploads = gcs.urls.filter(({ searchParams }) => searchParams.has("uploadType"));
  ok(uploads.length >= 3);
  deepStrictEqual(
    new Set(uploads.map(({ searchParams }) => searchParams.get("kmsKeyName"))),
    new Set([KEY_NAME]),
  );
});
