/**
 * The standard chain of AWS credentials, from the AWS SDK: profiles, web identity, the container
 * endpoint of ECS and EKS, and the EC2 instance role. The SDK reads the process's environment,
 * caches the keys, and renews them before they expire.
 */
import { rootCertificates } from "node:tls";
import { defaultProvider } from "@aws-sdk/credential-provider-node";
import {
  loadConfig,
  NODE_REGION_CONFIG_FILE_OPTIONS,
  NODE_REGION_CONFIG_OPTIONS,
} from "@smithy/core/config";
import type { Logger } from "../telemetry/logger.ts";
import type { AwsCredentials } from "./s3_client.ts";
import type { AwsKeys } from "./settings.ts";
import { NoCredentialsError } from "./storage.ts";

/** Timeout of a request to STS, for which the SDK has no default. */
const STS_MS_MAX = 30_000;

/** The region of the selected profile, or `fallback`. Reads only local files. */
export function profileRegion(fallback: string): Promise<string> {
  const options = { ...NODE_REGION_CONFIG_OPTIONS, default: fallback };
  return loadConfig(options, NODE_REGION_CONFIG_FILE_OPTIONS)();
}

/** Contacts nothing until the first call of `keys`. `ca` has further trusted CAs, as PEM text. */
export function credentialChain({ region, ca, logger }: {
  readonly region: string;
  readonly ca: string | undefined;
  readonly logger: Logger;
}): AwsCredentials {
  const requestHandler = {
    requestTimeout: STS_MS_MAX,
    throwOnRequestTimeout: true,
    ...(ca === undefined ? {} : { httpsAgent: { ca: [...rootCertificates, ca] } }),
  };
  // Without a logger the SDK warns on the console. Its other levels describe whole requests.
  const ignore = (): void => undefined;
  const warn = (reason: unknown): void =>
    logger.warn("The AWS SDK reported a problem with credentials", { reason: String(reason) });
  const newProvider = (): ReturnType<typeof defaultProvider> =>
    defaultProvider({
      clientConfig: { region, requestHandler },
      logger: { debug: ignore, info: ignore, error: ignore, warn },
      // Another program may rewrite the credentials file.
      ignoreCache: true,
    });
  let provider = newProvider();
  return {
    async keys(): Promise<AwsKeys> {
      try {
        const { accessKeyId, secretAccessKey, sessionToken } = await provider();
        return { accessKeyId, secretAccessKey, sessionToken };
      } catch (cause) {
        if (!(cause instanceof Error)) throw cause;
        provider = newProvider();
        throw new NoCredentialsError(
          `sub.access_key_id and sub.secret_access_key are missing, and no other AWS credentials were found: ${cause.message}`,
          { cause },
        );
      }
    },
    discard(): void {
      provider = newProvider();
    },
  };
}
