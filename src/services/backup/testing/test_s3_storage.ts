/**
 * An `S3Storage` for tests, with fixed keys and retries that do not wait.
 */
import type { Clock } from "../../../base/os/clock.ts";
import { DenoClock } from "../../../base/os/deno_clock.ts";
import { DenoEntropy } from "../../../base/os/deno_entropy.ts";
import { Logger } from "../../../base/telemetry/logger.ts";
import { S3Storage } from "../s3_storage.ts";
import type { AwsKeys, S3Encryption } from "../settings.ts";

export class NoBackoffClock extends DenoClock {
  override sleep(): Promise<void> {
    return Promise.resolve();
  }
}

/** The default keys are those of `FakeS3`. */
export function testS3Storage({
  keys = { accessKeyId: "KEY", secretAccessKey: "SECRET", sessionToken: undefined },
  region = "eu-west-1",
  clock = new NoBackoffClock(),
  forcePathStyle = true,
  ...place
}: {
  readonly endpoint: string;
  readonly bucket: string;
  readonly path: string;
  readonly keys?: AwsKeys;
  readonly region?: string;
  readonly clock?: Clock;
  readonly forcePathStyle?: boolean;
  readonly encryption?: S3Encryption;
}): S3Storage {
  const logger = new Logger({
    level: "ERROR",
    format: "text",
    component: "test",
    sink: () => undefined,
    wallClockMs: () => 0,
  });
  const credentials = { keys: () => Promise.resolve(keys) };
  const options = { region, credentials, fetch, clock, entropy: new DenoEntropy(), logger };
  return new S3Storage({ ...place, forcePathStyle }, options);
}
