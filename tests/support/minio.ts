/**
 * Runs MinIO, a real S3 server, on loopback. It is installed from conda-forge into `.cache/`.
 */
import { existsSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { AwsClient } from "aws4fetch";
import { eventually } from "./cluster.ts";
import { freePort } from "./process.ts";

const VERSION = "2025.01.20.14.49.07";
const FOLDER = fileURLToPath(new URL(`../../.cache/minio-${VERSION}`, import.meta.url));
const INSTALL_MS_MAX = 180_000;

export const MINIO_KEYS = { accessKeyId: "dust-test", secretAccessKey: "dust-test-secret" };
export const MINIO_REGION = "eu-west-1";

/** @returns the reason why MinIO cannot be installed, or undefined once it is. */
export async function installMinio(): Promise<string | undefined> {
  if (existsSync(`${FOLDER}/bin/minio`)) return undefined;
  const from = ["--override-channels", "-c", "conda-forge", `minio-server=${VERSION}`];
  try {
    const { success, stderr } = await new Deno.Command("micromamba", {
      args: ["create", "--yes", "--quiet", "--prefix", FOLDER, ...from],
      stdin: "null",
      signal: AbortSignal.timeout(INSTALL_MS_MAX),
    }).output();
    const lastLine = new TextDecoder().decode(stderr).trim().split("\n").at(-1);
    return success ? undefined : `micromamba cannot install MinIO: ${lastLine}`;
  } catch (error) {
    if (!(error instanceof Deno.errors.NotFound)) throw error;
    return "micromamba is not installed";
  }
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
  const process = new Deno.Command(`${FOLDER}/bin/minio`, {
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
