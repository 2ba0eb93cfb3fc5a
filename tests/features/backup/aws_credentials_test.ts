/**
 * Tests S3 backups without keys in the file, with each source of the standard chain. A node inherits
 * no AWS variable and no home folder, and every source is disabled or on loopback.
 */
import { deepStrictEqual, doesNotMatch, match, ok, rejects } from "node:assert/strict";
import { makeTestCertificate } from "../../../src/base/os/testing/test_certificate.ts";
import { TemporaryFolder } from "../../../src/sqlite/testing/fixtures.ts";
import { eventually, mustExecute } from "../../support/cluster.ts";
import { FakeAwsIdentity, IDENTITY_TOKEN } from "../../support/fakes/fake_aws_identity.ts";
import { FakeS3 } from "../../support/fakes/fake_s3.ts";
import { homeVariables } from "../../support/home.ts";
import { startNode, type TestNode, waitUntilReady } from "../../support/process.ts";

interface Setup {
  readonly folder: TemporaryFolder;
  readonly storage: FakeS3;
  readonly identity: FakeAwsIdentity;
}

async function start(
  { folder, storage, identity }: Setup,
  variables: Readonly<Record<string, string>>,
  { flag = "--auto-backup", isNotAwaited = false, settings = {} } = {},
): Promise<TestNode> {
  const home = await Deno.makeTempDir({ dir: folder.path });
  const environment = {
    ...homeVariables(home),
    AWS_EC2_METADATA_DISABLED: "true",
    AWS_EC2_METADATA_SERVICE_ENDPOINT: identity.url,
    AWS_ENDPOINT_URL_STS: identity.url,
    AWS_ENDPOINT_URL: storage.endpoint,
    ...variables,
  };
  const inherited = Object.keys(Deno.env.toObject())
    .filter((name) => name.startsWith("AWS_") && !(name in environment));
  const sub = { bucket: "backups", path: "db" };
  const file = { version: 1, type: "s3", interval: "100ms", sub, ...settings };
  return await startNode({
    flags: [flag, write(folder, "settings.json", JSON.stringify(file))],
    under: ["env", ...inherited.flatMap((name) => ["-u", name])],
    environment,
    isNotAwaited,
  });
}

function write(folder: TemporaryFolder, name: string, text: string): string {
  Deno.writeTextFileSync(folder.file(name), text);
  return folder.file(name);
}

/** Writes to the database. @returns the region and the session token that stored the backup. */
async function backUp(node: TestNode, { objects, signers }: FakeS3): Promise<unknown> {
  const before = objects.get("db");
  const body = `CREATE TABLE t${signers.length}(a)`;
  await mustExecute({ node }, [body]);
  await eventually(() => Promise.resolve(objects.get("db") !== before), "a backup")
    .catch((cause) => Promise.reject(new Error(node.log(), { cause })));
  return signers.at(-1);
}

Deno.test("a profile gives keys and a region, and is read again when its keys have expired", async () => {
  using folder = new TemporaryFolder();
  await using storage = new FakeS3("backups");
  await using identity = new FakeAwsIdentity();
  const keys = "[dust]\naws_access_key_id=KEY\naws_secret_access_key=SECRET\naws_session_token=";
  await using node = await start(
    { folder, storage, identity },
    {
      AWS_PROFILE: "dust",
      AWS_CONFIG_FILE: write(folder, "config", "[profile dust]\nregion=eu-north-1\n"),
      AWS_SHARED_CREDENTIALS_FILE: write(folder, "credentials", `${keys}old\n`),
      AWS_CA_BUNDLE: folder.file("missing.pem"),
    },
  );
  deepStrictEqual(await backUp(node, storage), { region: "eu-north-1", token: "old" });
  write(folder, "credentials", `${keys}new\n`);
  storage.expiredTokens.add("old");
  deepStrictEqual(await backUp(node, storage), { region: "eu-north-1", token: "new" });
  match(node.log(), /Cannot use AWS_CA_BUNDLE; ignoring it path=\S+missing.pem/);
  doesNotMatch(node.log(), /backup failed|SECRET/);
});

Deno.test("a web identity is exchanged at STS, and AWS_CA_BUNDLE is trusted for STS and S3", async () => {
  using folder = new TemporaryFolder();
  const authority = makeTestCertificate({ commonName: "CA", isAuthority: true });
  const { certificate: cert, key } = makeTestCertificate({
    commonName: "aws",
    authority,
    addresses: ["127.0.0.1"],
  });
  await using storage = new FakeS3("backups", { cert, key });
  await using identity = new FakeAwsIdentity({ cert, key });
  await using node = await start(
    { folder, storage, identity },
    {
      AWS_REGION: "eu-west-3",
      AWS_ROLE_ARN: "arn:aws:iam::123456789012:role/dust",
      AWS_WEB_IDENTITY_TOKEN_FILE: write(folder, "token", IDENTITY_TOKEN),
      AWS_CA_BUNDLE: write(folder, "ca.pem", authority.certificate),
    },
  );
  deepStrictEqual(await backUp(node, storage), { region: "eu-west-3", token: "web-1" });
  storage.expiredTokens.add("web-1");
  deepStrictEqual(await backUp(node, storage), { region: "eu-west-3", token: "web-2" });
});

Deno.test("a container's credentials are renewed before they expire, and cached otherwise", async () => {
  using folder = new TemporaryFolder();
  await using storage = new FakeS3("backups");
  await using identity = new FakeAwsIdentity();
  identity.lifetimeMs = 30_000;
  await using node = await start(
    { folder, storage, identity },
    {
      AWS_CONTAINER_CREDENTIALS_FULL_URI: `${identity.url}/container`,
      AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE: write(folder, "token", IDENTITY_TOKEN),
    },
  );
  await backUp(node, storage);
  identity.lifetimeMs = 3_600_000;
  const renewed = { region: "us-east-1", token: `container-${identity.issuedCount + 1}` };
  deepStrictEqual([await backUp(node, storage), await backUp(node, storage)], [renewed, renewed]);
});

Deno.test("an instance role is used, and a restore waits for it instead of starting empty", async () => {
  using folder = new TemporaryFolder();
  await using storage = new FakeS3("backups");
  await using identity = new FakeAwsIdentity();
  const setup = { folder, storage, identity };
  const variables = { AWS_EC2_METADATA_DISABLED: "false" };
  {
    await using node = await start(setup, variables);
    deepStrictEqual(await backUp(node, storage), { region: "us-east-1", token: "instance-1" });
  }
  identity.isDown = true;
  const settings = { continue_on_failure: true };
  const restore = { flag: "--auto-restore", isNotAwaited: true, settings };
  await using node = await start(setup, variables, restore);
  // Other errors get three attempts.
  for (const count of [1, 2, 3]) {
    const hasRetried = (): boolean => node.log().split("the backup; retrying").length > count;
    await eventually(() => Promise.resolve(hasRetried()), "a retry");
  }
  identity.isDown = false;
  await waitUntilReady(node, 60_000);
  match(node.log(), /Cluster initialized from a backup/);
});

Deno.test("a restore without any credentials fails and says so", async () => {
  using folder = new TemporaryFolder();
  await using storage = new FakeS3("backups");
  await using identity = new FakeAwsIdentity();
  await rejects(
    start({ folder, storage, identity }, {}, { flag: "--auto-restore" }),
    /fatal: Cannot restore \S+ sub.access_key_id .* no other AWS credentials were found/,
  );
  ok(storage.signers.length === 0 && identity.issuedCount === 0);
});
