/**
 * Builds the S3 storage for automatic backups and restore: its credentials, region and trusted CAs.
 */
import { extractPem } from "../../base/formats/pem.ts";
import type { S3ClientOptions } from "../../services/backup/s3_client.ts";
import { S3Storage } from "../../services/backup/s3_storage.ts";
import type { S3Settings } from "../../services/backup/settings.ts";
import { NoCredentialsError } from "../../services/backup/storage.ts";
import type { Clock } from "../../base/os/clock.ts";
import { embeddedPath } from "../../base/os/deno_embedded_files.ts";
import { DenoEntropy } from "../../base/os/deno_entropy.ts";
import { tlsFetch } from "../../base/os/deno_tls_fetch.ts";
import { abortableFetch } from "../../base/os/deno_workarounds/deno_abortable_fetch.ts";
import type { Fetch } from "../../base/os/fetch.ts";
import type { Logger } from "../../base/telemetry/logger.ts";

const REGION_DEFAULT = "us-east-1";

/** Opens no connection. */
export async function openS3Storage(
  settings: S3Settings,
  tools: { readonly clock: Clock; readonly logger: Logger },
): Promise<S3Storage> {
  const logger = tools.logger.forComponent("backup");
  const { ca, fetch } = await trustOf(settings, logger);
  const identity = await identityOf(settings, { ca, logger });
  const entropy = new DenoEntropy();
  return new S3Storage(settings, { ...identity, fetch, clock: tools.clock, entropy, logger });
}

async function identityOf(
  { keys, region: given }: S3Settings,
  tools: { readonly ca: string | undefined; readonly logger: Logger },
): Promise<Pick<S3ClientOptions, "region" | "credentials">> {
  if (keys !== undefined) {
    return { region: given ?? REGION_DEFAULT, credentials: { keys: () => Promise.resolve(keys) } };
  }
  // Imported lazily: the SDK is large, and fixed keys do not need it.
  const embedded = embeddedPath("aws_credentials.ts");
  const { credentialChain, profileRegion }:
    typeof import("../../services/backup/aws_credentials.ts") = embedded === undefined
      ? await import("../../services/backup/aws_credentials.ts")
      : await import(`file://${embedded}`);
  const region = given ?? await profileRegion(REGION_DEFAULT);
  return { region, credentials: credentialChain({ ...tools, region, errorOf: asNoCredentials }) };
}

function asNoCredentials(cause: unknown): unknown {
  if (!(cause instanceof Error)) return cause;
  return new NoCredentialsError(
    `sub.access_key_id and sub.secret_access_key are missing, and no other AWS credentials were found: ${cause.message}`,
    { cause },
  );
}

/**
 * An unusable bundle does not stop the node: the variable may be meant for another program, and the
 * bundle only adds to the CAs that are trusted anyway.
 */
async function trustOf(
  { caBundlePath: path }: S3Settings,
  logger: Logger,
): Promise<{ readonly ca: string | undefined; readonly fetch: Fetch }> {
  if (path === undefined) return { ca: undefined, fetch: abortableFetch };
  try {
    const ca = extractPem(await Deno.readFile(path), "certificate");
    return { ca, fetch: await tlsFetch({ ca }) };
  } catch (error) {
    if (!(error instanceof Error)) throw error;
    logger.warn("Cannot use AWS_CA_BUNDLE; ignoring it", { path, reason: error.message });
    return { ca: undefined, fetch: abortableFetch };
  }
}
