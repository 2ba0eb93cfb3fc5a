/**
 * Runs node 2 of a two-node cluster in a child process, for tests and the benchmark. It prints its
 * address and reads node 1's address from standard input. It acknowledges heartbeats and appends
 * like a follower, responds to calls with "done", stores snapshots in FOLDER, and shuts down
 * cleanly when its input closes.
 *
 * Run: deno run -A src/transport/testing/talking_process.ts PORT FOLDER [TLS_FOLDER]
 */
import { logIndex, nodeId, term } from "../../base/names/ids.ts";
import { DenoFileSystem } from "../../base/os/files/deno_file_system.ts";
import type { Message } from "../../raft/message.ts";
import type { PeerServices } from "../peer_services.ts";
import { PeerTls } from "../tls/peer_tls.ts";
import { openSnapshotFile } from "../snapshot/snapshot_file.ts";
import { identityOf, TestNetworks, type TestNode } from "./fixtures.ts";

const BACK = { from: nodeId(2), to: nodeId(1), term: term(1) };

/** Loads mutual TLS from the files `cert.pem`, `key.pem` and `ca.pem` in a folder. */
export async function loadTestTls(folder: string | undefined): Promise<PeerTls | undefined> {
  if (folder === undefined) return undefined;
  return await PeerTls.load({
    certificatePath: `${folder}/cert.pem`,
    keyPath: `${folder}/key.pem`,
    caPath: `${folder}/ca.pem`,
    verifiesServers: true,
    verifiesClients: true,
    serverName: undefined,
    clientCommonName: "node",
  });
}

/** The parent's handle on the child process. */
export interface TalkingProcess extends AsyncDisposable {
  readonly child: Deno.ChildProcess;
  readonly address: string;
  /** Makes the child dial node 1. */
  connect(address: string): Promise<void>;
}

/** Starts the child process. Disposing of the handle waits for it to exit. */
export async function startTalkingProcess(options: {
  /** 0 picks a free port. */
  readonly port: number;
  readonly folder: string;
  readonly tlsFolder?: string | undefined;
}): Promise<TalkingProcess> {
  const { port, folder, tlsFolder } = options;
  const script = new URL("talking_process.ts", import.meta.url).pathname;
  const args = ["run", "-A", "--no-prompt", "--no-check", script, String(port), folder];
  const child = new Deno.Command(Deno.execPath(), {
    args: tlsFolder === undefined ? args : [...args, tlsFolder],
    stdin: "piped",
    stdout: "piped",
  }).spawn();
  const reader = child.stdout.getReader();
  const address = new TextDecoder().decode((await reader.read()).value).trim();
  const writer = child.stdin.getWriter();
  return {
    child,
    address,
    connect: (to) => writer.write(new TextEncoder().encode(to)),
    [Symbol.asyncDispose]: async () => {
      // If the test killed the child, the pipe is broken, which is expected.
      await writer.close().catch((error) => {
        if (!(error instanceof Deno.errors.BrokenPipe)) throw error;
      });
      await child.status;
      await reader.cancel();
    },
  };
}

function answerTo(message: Message): Message | undefined {
  if (message.kind === "heartbeat") {
    return { kind: "heartbeat_response", ...BACK, readRound: message.readRound };
  }
  if (message.kind !== "append") return undefined;
  const index = logIndex(message.prevIndex + message.entries.length);
  return { kind: "append_response", ...BACK, index, rejection: undefined };
}

async function main(options: {
  readonly port: number;
  readonly folder: string;
  readonly tlsFolder: string | undefined;
}): Promise<void> {
  await using networks = new TestNetworks();
  // Every call gets the same response, which the method's generic type cannot express.
  const answer = (() => Promise.resolve({ kind: "done" })) as unknown as PeerServices["answer"];
  const node: TestNode = await networks.open(identityOf(2), {
    listen: { host: "127.0.0.1", port: options.port },
    tls: await loadTestTls(options.tlsFolder),
    answers: {
      answer,
      receive: (message) => {
        const said = answerTo(message);
        if (said !== undefined) node.network.send(said);
      },
      receiveSnapshot: (offer) =>
        openSnapshotFile({
          fileSystem: new DenoFileSystem(),
          directory: options.folder,
          offer,
          onComplete: () => undefined,
        }),
    },
  });
  await Deno.stdout.write(new TextEncoder().encode(`${node.peer.address}\n`));
  const buffer = new Uint8Array(64);
  const size = await Deno.stdin.read(buffer);
  if (size === null) return;
  const address = new TextDecoder().decode(buffer.subarray(0, size));
  const one = { nodeId: nodeId(1), incarnation: identityOf(1).incarnation, address };
  node.network.setPeers({ peers: [one], nextNodeId: 9 });
  await Deno.stdin.read(buffer);
}

if (import.meta.main) {
  const [port, folder, tlsFolder] = Deno.args;
  await main({ port: Number(port), folder: folder ?? "", tlsFolder });
}
