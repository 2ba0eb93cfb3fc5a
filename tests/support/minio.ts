/**
 * Runs MinIO, a real S3 server, on loopback. It is installed from conda-forge into `.cache/`.
 */
import { AwsClient } from "aws4fetch";
import { eventually } from "./cluster.ts";
import { install, installedPath } from "./conda.ts";
import { freePort } from "./process.ts";

const MINIO = { package: "minio-server", name: "minio", version: "2025.01.20.14.49.07" };

export const MINIO_KEYS = { accessKeyId: "dust-test", secretAccessKey: "dust-test-secret" };
export const MINIO_REGION = "eu-west-1";

/** @returns the reason why MinIO cannot be installed, or undefined once it is. */
export function installMinio(): Promise<string | undefined> {
  return install(MINIO);
}

export interface Minio extends AsyncDisposable {
  readonly port: number;
  /** Sends a signed request directly to the server. `path` follows the bucket's name. */
  request(path: string, init?: RequestInit): Promise<Response>;
}

/** Starts a server with an empty bucket called "backups". */
export async function startMinio(): Promise<Minio> {
  const folder = await Deno.makeTempDir({ prefix: "dust-test-" });
  const port = freePort();
  const process = new Deno.Command(installedPath(MINIO), {
    args: ["server", "--quiet", "--address", `127.0.0.1:${port}`, `${folder}/data`],
    clearEnv: true,
    env: {
      HOME: folder,
      MINIO_ROOT_USER: MINIO_KEYS.accessKeyId,
      MINIO_ROOT_PASSWORD: MINIO_KEYS.secretAccessKey,
      MINIO_SITE_REGION: MINIO_REGION,
      // No console port, and no check for a new release.
      MINIO_BROWSER: "off",
      MINIO_UPDATE: "off",
    },
    stdin: "null",
    stdout: "null",
  }).spawn();
  const client = new AwsClient({ ...MINIO_KEYS, service: "s3", region: MINIO_REGION, retries: 0 });
  const minio: Minio = {
    port,
    request: (path, init) => client.fetch(`http://127.0.0.1:${port}/backups${path}`, init),
    [Symbol.asyncDispose]: async () => {
      process.kill("SIGKILL");
      await process.status;
      await Deno.remove(folder, { recursive: true });
    },
  };
  try {
    await eventually(async () => {
      const response = await minio.request("", { method: "PUT" });
      await response.body?.cancel();
      return response.ok;
    }, "MinIO");
    return minio;
  } catch (error) {
    await minio[Symbol.asyncDispose]();
    throw error;
  }
}
