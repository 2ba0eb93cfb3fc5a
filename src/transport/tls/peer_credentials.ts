/**
 * gRPC credentials for the peer port and for each channel. They always use the latest certificates,
 * require TLS 1.2 or later, and check the names of both sides. The gRPC module is passed in as a
 * parameter, because a single node never loads it.
 *
 * Workaround (Deno 2.9.11): Deno rejects an IP address as the TLS server name (SNI), which is what
 * gRPC would send for such a target. A placeholder name is sent instead, and the certificate is
 * checked against the address. The placeholder can be removed when Deno accepts an IP address
 * there, or gRPC omits it.
 */
import {
  checkServerIdentity,
  createSecureContext,
  type PeerCertificate,
  type TLSSocket,
} from "node:tls";
import { isIP, type Server, type Socket } from "node:net";
import type * as Grpc from "@grpc/grpc-js";
import { TrustedSockets } from "../../base/os/deno_trusted_sockets.ts";
import type { PeerTls } from "./peer_tls.ts";
import type { TlsMaterial } from "./tls_files.ts";

const VERSION_MIN = "TLSv1.2";
/** The server name (SNI) that is sent in place of an IP address. */
const PLACEHOLDER_SERVER_NAME = "peer.dust.invalid";

/** What a channel needs of `PeerTls`. A client of another service may have no certificate. */
export interface ChannelTls {
  readonly settings: Pick<PeerTls["settings"], "serverName" | "verifiesServers">;
  readonly material: {
    readonly [Name in keyof TlsMaterial]: TlsMaterial[Name] | string | undefined;
  };
}

/** Returns the credentials of the peer port; plaintext if `tls` is undefined. */
export function serverCredentials(
  grpc: typeof Grpc,
  tls: PeerTls | undefined,
): Grpc.ServerCredentials {
  if (tls === undefined) return grpc.ServerCredentials.createInsecure();
  const { verifiesClients, clientCommonName } = tls.settings;
  const context = ({ certificate, key, ca }: TlsMaterial): SecureContextOptions => ({
    cert: certificate,
    key,
    minVersion: VERSION_MIN,
    ...(ca === undefined ? {} : { ca }),
  });
  class PeerServerCredentials extends grpc.ServerCredentials {
    constructor(material: TlsMaterial) {
      super({
        requestCert: verifiesClients,
        rejectUnauthorized: verifiesClients,
        minVersion: VERSION_MIN,
      }, context(material));
    }
    update(material: TlsMaterial): void {
      this.updateSecureContextOptions(context(material));
    }
    override _getInterceptors(): Grpc.ServerInterceptor[] {
      return clientCommonName === undefined ? [] : [nameCheck(grpc, clientCommonName)];
    }
    override _equals(other: Grpc.ServerCredentials): boolean {
      return this === other;
    }
  }
  const credentials = new PeerServerCredentials(tls.material);
  tls.onChange((material) => credentials.update(material));
  return credentials;
}

/** Closes the connections of a node whose CA is no longer trusted. */
export function closeUntrustedClients(listeners: readonly Server[], tls: PeerTls): void {
  if (!tls.settings.verifiesClients) return;
  const clients = new TrustedSockets(tls.material.ca?.toString() ?? "");
  tls.onChange(({ ca }) => clients.setAuthorities(ca?.toString() ?? ""));
  for (const listener of listeners) {
    listener.on("secureConnection", (socket: TLSSocket) => clients.add(socket));
  }
}

type SecureContextOptions = NonNullable<Parameters<typeof createSecureContext>[0]>;

/** Whether the client's certificate has the common name that is required, if any. */
export function hasExpectedName(socket: TLSSocket, { settings }: PeerTls): boolean {
  const { clientCommonName } = settings;
  return clientCommonName === undefined ||
    socket.getPeerCertificate().subject?.CN === clientCommonName;
}

/** Rejects every call on a connection whose client certificate has a different common name. */
function nameCheck(grpc: typeof Grpc, commonName: string): Grpc.ServerInterceptor {
  return (_method, call) => {
    const subject = call.getAuthContext().sslPeerCertificate?.subject;
    if (subject?.CN === commonName) return new grpc.ServerInterceptingCall(call);
    const refusal = {
      code: grpc.status.PERMISSION_DENIED,
      details: `Cannot accept this node: the common name of its certificate is ${
        JSON.stringify(subject?.CN ?? "")
      }, expected ${JSON.stringify(commonName)}`,
    };
    return new grpc.ServerInterceptingCall(call, {
      start: () => call.sendStatus(refusal),
    });
  };
}

/** Returns the credentials for dialing `address` (`host:port`); plaintext without `tls`. */
export function channelCredentials(
  grpc: typeof Grpc,
  options: {
    readonly tls: ChannelTls | undefined;
    readonly address: string;
    /** Called for each new connection, with the socket that gRPC writes to. */
    readonly onSocket?: (socket: Socket) => void;
  },
): Grpc.ChannelCredentials {
  const { tls, address, onSocket } = options;
  const askedName = askedNameOf(tls, address);
  class PeerChannelCredentials extends grpc.ChannelCredentials {
    override _isSecure(): boolean {
      return tls !== undefined;
    }
    override _equals(other: Grpc.ChannelCredentials): boolean {
      return this === other;
    }
    override _createSecureConnector(
      target: Parameters<Grpc.ChannelCredentials["_createSecureConnector"]>[0],
      options: Grpc.ChannelOptions,
      calls?: Grpc.CallCredentials,
    ): Grpc.experimental.SecureConnector {
      const named = { ...options, "grpc.ssl_target_name_override": askedName };
      return {
        connect: async (socket) => {
          // Built for each connection, because the certificates may have been reloaded.
          const connected = await currentCredentials(grpc, tls, address)
            ._createSecureConnector(target, named, calls).connect(socket);
          onSocket?.(connected.socket);
          return connected;
        },
        waitForReady: () => Promise.resolve(),
        getCallCredentials: () => calls ?? grpc.CallCredentials.createEmpty(),
        destroy: () => {},
      };
    }
  }
  return new PeerChannelCredentials();
}

function currentCredentials(
  grpc: typeof Grpc,
  tls: ChannelTls | undefined,
  address: string,
): Grpc.ChannelCredentials {
  if (tls === undefined) return grpc.credentials.createInsecure();
  const { secureContext, ...checks } = clientTlsOptions(tls, address);
  return grpc.credentials.createFromSecureContext(secureContext, checks);
}

/** The options of `tls.connect` for dialing `address` with the latest certificates. */
export function clientTlsOptions({ material, settings }: ChannelTls, address: string): {
  readonly secureContext: ReturnType<typeof createSecureContext>;
  readonly servername: string;
  readonly rejectUnauthorized: boolean;
  readonly checkServerIdentity: typeof checkServerIdentity;
} {
  const { certificate: cert, key, ca } = material;
  const { verifiesServers, serverName = hostOf(address) } = settings;
  const trust = ca === undefined ? {} : { ca };
  return {
    secureContext: createSecureContext({ cert, key, minVersion: VERSION_MIN, ...trust }),
    servername: askedNameOf({ settings }, address),
    rejectUnauthorized: verifiesServers,
    checkServerIdentity: (_askedName: string, certificate: PeerCertificate) =>
      verifiesServers ? checkServerIdentity(serverName, certificate) : undefined,
  };
}

function askedNameOf(tls: Pick<ChannelTls, "settings"> | undefined, address: string): string {
  const expectedName = tls?.settings.serverName ?? hostOf(address);
  return isIP(expectedName) === 0 ? expectedName : PLACEHOLDER_SERVER_NAME;
}

/** Returns the host of `host:port`, without the brackets of an IPv6 address. */
export function hostOf(address: string): string {
  const host = address.slice(0, address.lastIndexOf(":"));
  return host.startsWith("[") && host.endsWith("]") ? host.slice(1, -1) : host;
}
