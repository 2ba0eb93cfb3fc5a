/**
 * The port for clients: its certificate, and the server that can do what the configuration asks for.
 */
import { FatalError } from "../base/errors.ts";
import { isLoopback } from "../config/address.ts";
import type { Config } from "../config/config.ts";
import { DUST_VERSION } from "../config/version.ts";
import { HttpApi } from "../http/http_api.ts";
import { type HttpServer, type ServerCertificate, startHttpServer } from "../http/server/server.ts";
import type { Clock } from "../os/clock.ts";
import { DenoEntropy } from "../os/deno_entropy.ts";
import type { TlsFiles, TlsMaterial } from "../transport/tls/tls_files.ts";
import { crash } from "./crash.ts";
import type { Parts } from "./node_start.ts";

/** Flags whose value may be a URL or settings with a secret in them, and what is shown instead. */
const SECRET_FLAG = /^--?(?:cdc|disco)-config$/;
const SECRET_ARGUMENT = /^(--?(?:cdc|disco)-config=).*/s;
const HIDDEN = "...";

/** The certificate for clients, if there is to be one. @throws {FatalError} (1) when it cannot be used, or has run out. */
export async function loadHttpTls({ http }: Config, clock: Clock): Promise<TlsFiles | undefined> {
  if (http.tls === undefined) return undefined;
  // Loaded only for HTTPS.
  const { loadMaterial, TlsFiles } = await import("../transport/tls/tls_files.ts");
  const paths = { ...http.tls, caPath: http.clientCertificates?.caPath };
  const words = { name: "HTTP port", refusal: "clients refuse this node" };
  const files = new TlsFiles({ paths, words, material: await loadMaterial(paths) });
  if (Date.parse(files.validTo) > clock.wallMs()) return files;
  throw new FatalError(
    1,
    `Cannot use ${paths.certificatePath}: it has run out on ${files.validTo}`,
  );
}

/** With a certificate that is renewed when its files change. @returns undefined when it cannot listen there, which is logged. */
export async function listenForClients(
  parts: Parts,
  tls: TlsFiles | undefined,
): Promise<HttpServer | undefined> {
  const { config: { http }, clock, logger } = parts;
  try {
    const server = await startServer(parts, tls && pemOf(tls.material));
    tls?.onChange((material) => server.renew(pemOf(material)));
    tls?.startReloading({ clock, logger, onBug: crash });
    return server;
  } catch (error) {
    if (!(error instanceof Error)) throw error;
    logger.error("Cannot listen for clients", { address: http.listen.text, error });
    return undefined;
  }
}

/** The program's arguments for clients, who see less than those who can list this machine's processes. */
export function withoutSecrets(args: readonly string[]): readonly string[] {
  return args.map((each, at) =>
    SECRET_FLAG.test(args[at - 1] ?? "") ? HIDDEN : each.replace(SECRET_ARGUMENT, `$1${HIDDEN}`)
  );
}

async function startServer(
  { config: { http, ...config }, access, service, clock }: Parts,
  certificate: ServerCertificate | undefined,
): Promise<HttpServer> {
  const api = new HttpApi({
    database: service.database,
    admin: service,
    clock,
    entropy: new DenoEntropy(),
    version: DUST_VERSION,
    advertisedAddress: http.advertised.text,
    bindAddress: http.listen.text,
    allowOrigin: http.allowOrigin,
    ownHosts: access.users === undefined ? ownHosts(http) : undefined,
    users: access.users,
    tls: http.tls && { ...http.tls, verifiesClients: http.clientCertificates !== undefined },
    writeQueue: config.writeQueue,
    bodyBytesMax: http.bodyBytesMax,
    requestsInFlightMax: http.requestsInFlightMax,
    commandLine: withoutSecrets(Deno.args),
    crash,
  });
  const { host: hostname, port } = http.listen;
  const options = { api, hostname, port, certificate, clock, crash };
  if (http.clientCertificates === undefined && !http.takesUpgrades) return startHttpServer(options);
  // Loaded only where it is needed.
  const { startNodeServer } = await import("../http/server/nodejs_server.ts");
  return await startNodeServer({ ...options, clients: http.clientCertificates });
}

/** @returns undefined where others can use the API anyway. */
function ownHosts({ listen, advertised, allowOrigin }: Config["http"]): string[] | undefined {
  if (!isLoopback(listen) || allowOrigin === "*") return undefined;
  const allowed = URL.parse(allowOrigin ?? "")?.hostname ?? "localhost";
  return [advertised.host.toLowerCase(), allowed];
}

function pemOf({ certificate, key, ca }: TlsMaterial): ServerCertificate {
  return {
    certificate: certificate.toString(),
    key: key.toString(),
    clientAuthorities: ca?.toString(),
  };
}
