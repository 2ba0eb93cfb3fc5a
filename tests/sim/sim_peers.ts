/**
 * The production `Peers` of a simulated process, with what it needs around it: snapshot files, which
 * are byte arrays here, and a transport, which is the simulated network.
 */
import { assertDefined } from "../../src/base/assert.ts";
import { Peers, type PeersOptions, type SnapshotFiles } from "../../src/node/peers.ts";
import type { AppliedState } from "../../src/node/ports.ts";
import type { SnapshotMetadata } from "../../src/raft/types.ts";
import type { Parcel } from "./sim_network.ts";
import type { SimStateMachine } from "./state_host.ts";

/** What the port needs from its process. */
export interface PeersHost extends Omit<PeersOptions, "carrier" | "stateMachine"> {
  readonly stateMachine: SimStateMachine;
  /** How long taking a snapshot takes. */
  snapshotMs(): number;
  send(parcel: Parcel): void;
  readonly links: Pick<Peers, "sendReport" | "isConnected">;
}

export class SimPeers {
  readonly port: Peers;
  readonly #files = new Map<string, Uint8Array>();
  #fileCount = 0;

  constructor(host: PeersHost) {
    this.port = new Peers({
      ...host,
      stateMachine: this.#snapshotFiles(host),
      carrier: {
        ...host.links,
        send: (message) => host.send({ message, content: undefined }),
        sendSnapshot: (message, { path }) => host.send({ message, content: this.#read(path) }),
        // The content is already on its way, as if the cancellation had come too late.
        cancelSnapshot: () => undefined,
      },
    });
  }

  /** Stores a completely received snapshot; its Raft message follows. */
  receive({ index }: SnapshotMetadata, content: Uint8Array): void {
    this.port.onReceived(index, this.#write(content));
  }

  #snapshotFiles({ stateMachine, clock, snapshotMs }: PeersHost): SnapshotFiles {
    return {
      get applied(): AppliedState {
        return stateMachine.applied;
      },
      exportState: async () => {
        await clock.sleep(snapshotMs());
        const content = stateMachine.content();
        return { ...stateMachine.applied, path: this.#write(content), sizeBytes: content.length };
      },
      dropExport: (path) => Promise.resolve(void this.#files.delete(path)),
      stageFile: (path) => {
        const content = this.#read(path);
        this.#files.delete(path);
        return stateMachine.stageContent(content);
      },
    };
  }

  #write(content: Uint8Array): string {
    const path = `snapshot-${++this.#fileCount}`;
    this.#files.set(path, content);
    return path;
  }

  #read(path: string): Uint8Array {
    return assertDefined(this.#files.get(path), `SimPeers: ${path} was deleted`);
  }
}
