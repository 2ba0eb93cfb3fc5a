/**
 * One node of an exploration: the real Raft core, its durable state, and its pending writes. A
 * crash loses exactly the pending writes. Applying is immediate and durable, and follows the log:
 * apply after fsync (D1).
 */
import { assert } from "../../../src/base/errors/assert.ts";
import { logIndex, type NodeId, type Term, term } from "../../../src/base/names/ids.ts";
import { decodeConfChange } from "../../../src/raft/membership/conf_change.ts";
import { productionConfig, type RaftConfig } from "../../../src/raft/config.ts";
import { MemoryStorage } from "../../../src/raft/testing/memory_storage.ts";
import type { Message } from "../../../src/raft/message.ts";
import { Raft } from "../../../src/raft/raft.ts";
import type { Ready, StorageAppend } from "../../../src/raft/ready.ts";
import { configurationText } from "../../../src/raft/testing/trace_text.ts";
import type { ConfState, Entry, HardState, ReadState } from "../../../src/raft/types.ts";

/** Callbacks for the node's output. */
export interface NodeSurroundings {
  readonly config: Partial<RaftConfig>;
  send(message: Message): void;
  applied(node: ExploredNode, entry: Entry): void;
  answered(read: ReadState): void;
}

export class ExploredNode {
  readonly id: NodeId;
  readonly #surroundings: NodeSurroundings;
  readonly #storage = new MemoryStorage();
  #hardState: HardState;
  #unsynced: HardState | undefined;
  #configuration: ConfState;
  #appliedIndex = logIndex(1);
  /** Oldest first. */
  #appends: StorageAppend[] = [];
  raft: Raft;

  /** All nodes start with the same first entry, in term 1, with no leader. */
  constructor(id: NodeId, configuration: ConfState, surroundings: NodeSurroundings) {
    this.id = id;
    this.#surroundings = surroundings;
    this.#configuration = configuration;
    this.#hardState = { term: term(1), vote: 0 as NodeId, commit: logIndex(1) };
    this.#storage.installSnapshot({ index: logIndex(1), term: term(1), configuration });
    this.raft = this.#start();
  }

  #start(): Raft {
    return new Raft({
      config: { ...productionConfig(this.id), ...this.#surroundings.config },
      storage: this.#storage,
      hardState: this.#hardState,
      applied: this.#appliedIndex,
      configuration: this.#configuration,
      random: () => 0.5,
      trace: undefined,
    });
  }

  /** Whether a disk write is pending. */
  get isWriting(): boolean {
    return this.#appends.length > 0;
  }

  /** Runs `task` on the Raft core, then performs all resulting work that needs no disk. */
  touch(task: (raft: Raft) => void): void {
    task(this.raft);
    while (this.raft.hasReady()) this.#handle(this.raft.ready());
  }

  #handle(ready: Ready): void {
    for (const message of ready.messages) this.#surroundings.send(message);
    for (const read of ready.readStates) this.#surroundings.answered(read);
    if (ready.append !== undefined) this.#appends.push(ready.append);
    if (ready.apply === undefined) return;
    for (const entry of ready.apply.entries) {
      if (entry.kind === "conf_change") {
        const change = entry.payload === undefined ? undefined : decodeConfChange(entry.payload);
        assert(change !== undefined, "ExploredNode: no change");
        this.#configuration = this.raft.applyConfChange(change);
      }
      this.#appliedIndex = entry.index;
      this.#surroundings.applied(this, entry);
    }
    this.raft.applied(ready.apply);
  }

  /** Completes the oldest pending write and notifies the Raft core. */
  persist(): void {
    const append = this.#appends.shift();
    assert(append !== undefined, "ExploredNode.persist: nothing to write");
    assert(append.snapshot === undefined, "ExploredNode.persist: a snapshot");
    this.#storage.append(append.entries);
    if (append.hardState !== undefined) this.#unsynced = append.hardState;
    if (append.mustSync) {
      this.#hardState = this.#unsynced ?? this.#hardState;
      this.#unsynced = undefined;
    }
    this.touch((raft) => {
      for (const message of raft.appended(append)) this.#surroundings.send(message);
    });
  }

  /** Crashes the node and restarts it from its disk. */
  crash(): void {
    this.#appends = [];
    this.#unsynced = undefined;
    this.raft = this.#start();
    this.touch(() => undefined);
  }

  /** The term of the durable entry at `index`. */
  durableTerm(index: number): Term | undefined {
    return this.#storage.term(logIndex(index));
  }

  /**
   * Everything that determines the node's future behavior, except clocks, which do not run here.
   */
  get key(): string {
    const { state } = this.raft;
    const { log, members } = state;
    let text = `${state.term},${state.vote},${state.role[0]}${state.leader},${log.commit},` +
      `${log.applied},${log.stableIndex},${state.pendingConfIndex},${this.#hardState.commit};`;
    for (let index = log.firstIndex; index <= log.lastIndex; index = logIndex(index + 1)) {
      text += log.termOrZero(index);
    }
    for (const { entries, hardState, responses } of this.#appends) {
      text += `w${entries[0]?.index ?? 0}:${entries.length}:${hardState?.term ?? 0}.${
        hardState?.vote ?? 0
      }.${hardState?.commit ?? 0}:${responses.length}`;
    }
    for (const [voter, isGranted] of state.votes) text += `v${voter}${isGranted ? 1 : 0}`;
    if (state.role === "leader") {
      for (const id of members.ids) {
        const progress = members.progress(id);
        if (progress === undefined) continue;
        text += `p${progress.match},${progress.next},${progress.state[0]}${
          progress.isPaused ? 1 : 0
        }${progress.inflights.count}`;
      }
      text += `r${state.reads.pendingRound}`;
    }
    return members.configuration === this.#configuration && members.ids.length === 3
      ? text
      : text + configurationText(members.configuration);
  }
}
