/**
 * Creates keys, and has certificates signed by signing_worker.ts. The X.509 library runs in a Worker
 * only so that it gets a bundle of its own in the executable. In the main bundle, every node would
 * parse it at startup and keep it in memory.
 */
import { generateKeyPairSync } from "node:crypto";
import { FatalError } from "../../base/errors.ts";
import { startWorker } from "../../os/deno_embedded_files.ts";
import type { SigningRequest, SigningResponse } from "./signing_worker.ts";

/** Returns a new private key as PEM: ECDSA P-256, which every TLS client accepts. */
export function createKey(): string {
  const { privateKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
  return privateKey.export({ type: "pkcs8", format: "pem" }).toString();
}

/** Signs one certificate at a time. */
export class Signer implements Disposable {
  readonly #worker = startWorker(new URL("./signing_worker.ts", import.meta.url), "dust-signing");

  /** @returns the certificate as PEM. @throws {FatalError} (1) if the CA cannot sign. */
  async sign(request: SigningRequest): Promise<string> {
    const response = await new Promise<SigningResponse>((resolve) => {
      this.#worker.onmessage = ({ data }) => resolve(data);
      this.#worker.postMessage(request);
    });
    if (response.kind === "signed") return response.certificate;
    throw new FatalError(1, `Cannot sign a certificate: ${response.reason}`);
  }

  [Symbol.dispose](): void {
    this.#worker.terminate();
  }
}
