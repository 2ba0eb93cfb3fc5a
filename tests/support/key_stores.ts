/**
 * Runs a real etcd or Consul on loopback. Install them first with conda.ts.
 */
import { makeTestCertificate } from "../../src/base/os/testing/test_certificate.ts";
import { eventually } from "./cluster.ts";
import { type CondaProgram, installedPath } from "./conda.ts";
import { freePort } from "./process.ts";

export const ETCD: CondaProgram = { package: "etcd", name: "etcd", version: "3.4.16" };
export const CONSUL: CondaProgram = { package: "consul", name: "consul", version: "1.7.3" };

export const CONSUL_TOKEN = "dust-test-token";

export interface KeyStore extends AsyncDisposable {
  /** `host:port` without TLS. */
  readonly address: string;
  /** `host:port` with TLS, which requires a client certificate. */
  readonly tlsAddress: string;
  /** A `unix://` URL. */
  readonly socket: string;
  /** Holds ca/ca.pem, and cert.pem and key.pem for 127.0.0.1 and store.test, with a common name. */
  readonly folder: string;
}

export interface Etcd extends KeyStore {
  /** Runs etcdctl. @returns its output. */
  control(...args: readonly string[]): Promise<string>;
}

/** Starts etcd from a configuration file, which by default leaves its JSON gateway off. */
export async function startEtcd(): Promise<Etcd> {
  const [address, tlsAddress, peer] = [freeAddress(), freeAddress(), `http://${freeAddress()}`];
  const folder = await makeFolder();
  const clients = `http://${address},https://${tlsAddress}`;
  const config = {
    "name": "test",
    "data-dir": `${folder}/data`,
    // This etcd takes only a name with a port, in its working directory.
    "listen-client-urls": `${clients},unix://socket:0`,
    "advertise-client-urls": clients,
    "listen-peer-urls": peer,
    "initial-advertise-peer-urls": peer,
    "initial-cluster": `test=${peer}`,
    "heartbeat-interval": 20,
    "election-timeout": 200,
    "bcrypt-cost": 4,
    "client-transport-security": {
      "cert-file": `${folder}/cert.pem`,
      "key-file": `${folder}/key.pem`,
      "trusted-ca-file": `${folder}/ca/ca.pem`,
      "client-cert-auth": true,
    },
  };
  const control = async (...args: readonly string[]): Promise<string> => {
    const { success, stdout, stderr } = await new Deno.Command(installedPath(ETCD, "etcdctl"), {
      args: [`--endpoints=${address}`, ...args],
      clearEnv: true,
    }).output();
    if (!success) throw new Error(`etcdctl: ${new TextDecoder().decode(stderr)}`);
    return new TextDecoder().decode(stdout).trim();
  };
  const isReady = async (): Promise<boolean> =>
    (await (await fetch(`http://${address}/health`)).json()).health === "true";
  const server = await start(ETCD, { folder, args: [], config, isReady });
  return { ...server, address, tlsAddress, socket: `unix://${folder}/socket:0`, folder, control };
}

/** Starts Consul with ACLs that deny everything without `CONSUL_TOKEN`. */
export async function startConsul(): Promise<KeyStore> {
  const [http, https] = [freePort(), freePort()];
  const [address, tlsAddress] = [`127.0.0.1:${http}`, `127.0.0.1:${https}`];
  const folder = await makeFolder();
  const socket = `unix://${folder}/socket`;
  const config = {
    node_name: "test",
    bind_addr: "127.0.0.1",
    client_addr: "127.0.0.1",
    addresses: { http: `127.0.0.1 ${socket}` },
    disable_update_check: true,
    ports: {
      http,
      https,
      server: freePort(),
      serf_lan: gossipPort(),
      serf_wan: -1,
      dns: -1,
      grpc: -1,
    },
    acl: { enabled: true, default_policy: "deny", tokens: { master: CONSUL_TOKEN } },
    ca_file: `${folder}/ca/ca.pem`,
    cert_file: `${folder}/cert.pem`,
    key_file: `${folder}/key.pem`,
    verify_incoming_https: true,
  };
  const isReady = async (): Promise<boolean> => {
    const init = { method: "PUT", headers: { "x-consul-token": CONSUL_TOKEN } };
    return (await (await fetch(`http://${address}/v1/kv/ready`, init)).text()).trim() === "true";
  };
  const server = await start(CONSUL, { folder, args: ["agent", "-dev"], config, isReady });
  return { ...server, address, tlsAddress, socket, folder };
}

/** Gossip needs UDP too, and `freePort` reserves its ports by binding them for UDP. */
function gossipPort(): number {
  using listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  return listener.addr.port;
}

function freeAddress(): string {
  return `127.0.0.1:${freePort()}`;
}

async function makeFolder(): Promise<string> {
  const folder = await Deno.makeTempDir({ prefix: "dust-test-" });
  const authority = makeTestCertificate({ commonName: "CA", isAuthority: true });
  const names = { commonName: "dust", addresses: ["127.0.0.1"], hosts: ["store.test"] };
  const { certificate, key } = makeTestCertificate({ ...names, authority });
  await Deno.mkdir(`${folder}/ca`);
  await Deno.writeTextFile(`${folder}/ca/ca.pem`, authority.certificate);
  await Deno.writeTextFile(`${folder}/cert.pem`, certificate);
  await Deno.writeTextFile(`${folder}/key.pem`, key);
  return folder;
}

async function start(program: CondaProgram, { folder, args, config, isReady }: {
  readonly folder: string;
  readonly args: readonly string[];
  readonly config: unknown;
  readonly isReady: () => Promise<boolean>;
}): Promise<AsyncDisposable> {
  await Deno.writeTextFile(`${folder}/config.json`, JSON.stringify(config));
  const process = new Deno.Command(installedPath(program), {
    args: [...args, `--config-file=${folder}/config.json`],
    cwd: folder,
    clearEnv: true,
    stdin: "null",
    stdout: "null",
    stderr: "null",
  }).spawn();
  const stop = async (): Promise<void> => {
    process.kill("SIGKILL");
    await process.status;
    await Deno.remove(folder, { recursive: true });
  };
  try {
    await eventually(isReady, program.name);
    return { [Symbol.asyncDispose]: stop };
  } catch (error) {
    await stop();
    throw error;
  }
}
