/**
 * The single history that all nodes of a run must agree on, and the responses that clients got: the
 * entry committed at each index, the state after applying it, and the index of each write. An
 * observation that contradicts an earlier one is a violation; the first violation is kept.
 */
import { decodeConfiguration } from "../../../src/raft/membership/configuration.ts";
import type { ConfState } from "../../../src/raft/types.ts";
import { FLAG, OFFSET } from "../../../src/command/command_format.ts";
import type { ApplyEntry } from "../../../src/node/ports/apply.ts";
import type { NodeId } from "../../../src/base/names/ids.ts";
import { decodeModelCommand, loadOf, type ModelState } from "./model_state.ts";
import type { AppliedHere, Outcome } from "./state_host.ts";

/** What is known of an index. */
interface Committed {
  readonly term: number;
  /** The highest term on any node when the commit was first observed. */
  readonly knownIn: number;
}

interface Applied {
  readonly term: number;
  readonly chain: string;
  /** Undefined until the state immediately after the entry has been observed. */
  digest: number | undefined;
}

export class History {
  readonly #fail: (reason: string) => void;
  readonly #committed: Committed[] = [];
  readonly #applied: Applied[] = [];
  /**
   * Log indexes by write id. A write may have several if it was retried under forwarded-write
   * deduplication (X1) or an idempotency key (X2).
   */
  readonly #places = new Map<number, readonly number[]>();
  #placedMax = 0;
  /** The writes that were acknowledged before any node had applied them, by index. */
  readonly #promised = new Map<number, number>();
  readonly #refused = new Set<number>();
  /** `NODE NAME` for each copy of a load's file. */
  readonly #staged = new Set<string>();
  /** By index. */
  readonly #isAborted = new Map<number, boolean>();
  /** By index: configurations in the order of the log. */
  readonly configurations = new Map<number, ConfState>();
  #newestConfigurationAt = 0;
  #ackedIndexMax = 0;
  /** In chronological order. */
  readonly #acks: { readonly atMs: number; readonly indexMax: number }[] = [];
  #readIndexMax = 0;
  #commitMax = 0;
  acked = 0;
  reads = 0;

  constructor(fail: (reason: string) => void) {
    this.#fail = fail;
  }

  /** The largest committed index known. */
  get commitMax(): number {
    return this.#commitMax;
  }

  /** A read that begins now must see everything up to here. */
  get readFloor(): number {
    return Math.max(this.#ackedIndexMax, this.#readIndexMax);
  }

  /** Everything acknowledged to a client is at or below this index. */
  get ackedIndexMax(): number {
    return this.#ackedIndexMax;
  }

  /** Everything acknowledged to a client before `timeMs` is at or below this index. */
  ackedBefore(timeMs: number): number {
    return this.#acks.findLast((ack) => ack.atMs < timeMs)?.indexMax ?? 0;
  }

  /** The configuration of the last change applied anywhere. */
  get newestConfiguration(): ConfState | undefined {
    return this.configurations.get(this.#newestConfigurationAt);
  }

  /** The index of that change; 1 is the genesis entry. */
  get newestConfigurationIndex(): number {
    return this.#newestConfigurationAt;
  }

  committed(index: number): Committed | undefined {
    return this.#committed[index];
  }

  /**
   * Records that a node reports this entry as committed.
   * @returns whether that was not yet known.
   */
  commit(entry: { readonly index: number; readonly term: number }, maxTerm: number): boolean {
    const { index, term } = entry;
    const known = this.#committed[index];
    if (known !== undefined) {
      if (known.term === term) return false;
      this.#fail(`two entries committed at ${index}: terms ${known.term} and ${term}`);
      return false;
    }
    this.#committed[index] = { term, knownIn: maxTerm };
    this.#commitMax = Math.max(this.#commitMax, index);
    return true;
  }

  /** A node has applied `entry`, and its state is `state`. */
  apply(
    entry: Pick<ApplyEntry, "index" | "term" | "kind" | "payload">,
    state: AppliedHere,
    node: NodeId,
  ): void {
    const { index, term } = entry;
    const chain = `${state.chain.high}:${state.chain.low}`;
    const known = this.#applied[index];
    if (known !== undefined) {
      known.digest ??= state.digest;
      const isSame = known.term === term && known.chain === chain &&
        (state.digest === undefined || known.digest === state.digest);
      if (!isSame) {
        this.#fail(
          `node ${node} applied another entry or result at ${index}: ` +
            `term ${term} chain ${chain} digest ${state.digest}, known ` +
            `term ${known.term} chain ${known.chain} digest ${known.digest}`,
        );
      }
      return;
    }
    this.#applied[index] = { term, chain, digest: state.digest };
    this.#placeCommand(entry, state);
    if (entry.kind === "conf_change") this.#configure(index, state.configuration);
  }

  stage(name: string, node: NodeId): void {
    this.#staged.add(`${node} ${name}`);
  }

  /** Checks that a majority has stored the file of a load (S6). */
  checkLoad(entry: ApplyEntry, state: AppliedHere): void {
    const configuration = decodeConfiguration(state.configuration) as ConfState;
    if (
      isQuorum(configuration, (node) => this.#staged.has(`${node} ${loadOf(entry)?.loadedFile}`))
    ) return;
    this.#fail(`no majority has the file of the load at ${entry.index}`);
  }

  /** A node has run or aborted an entry, or has told the operator which of the two holds. */
  outcome({ index, isAborted }: Outcome, node: NodeId): void {
    const known = this.#isAborted.get(index) ?? isAborted;
    this.#isAborted.set(index, known);
    if (known === isAborted) return;
    const [own, other] = isAborted ? ["aborts", "ran"] : ["runs", "was aborted"];
    this.#fail(`node ${node} ${own} entry ${index}, which ${other} before`);
  }

  /** Checks that a loaded or installed state matches the history. */
  loaded(state: ModelState, node: NodeId): void {
    const known = this.#applied[state.index];
    // The node may have crashed after it wrote a batch but before it reported it.
    if (known === undefined && state.index > this.#newestConfigurationAt) {
      const newest = this.newestConfiguration;
      const own = decodeConfiguration(state.configuration);
      if (JSON.stringify(own) !== JSON.stringify(newest)) {
        this.#configure(state.index, state.configuration);
      }
    }
    if (known?.digest === undefined || known.digest === state.digest) return;
    this.#fail(
      `node ${node} has another state at ${state.index}: digest ${state.digest}, known ${known.digest}`,
    );
  }

  /** Records the genesis entry. */
  begin(index: number, configuration: ConfState): void {
    this.configurations.set(index, configuration);
    this.#newestConfigurationAt = index;
  }

  /** Records that write `id` at `index` was acknowledged to a client at `atMs`. */
  ack(write: { readonly id: number; readonly index: number; readonly atMs: number }): void {
    this.acked += 1;
    if (this.#isAborted.get(write.index) === true) {
      this.#fail(`write ${write.id} acknowledged at ${write.index}, but it was aborted`);
    }
    const places = this.#places.get(write.id) ?? [];
    // A sole voter answers before its database has committed the entry (D1).
    if (write.index > this.#placedMax) this.#promised.set(write.index, write.id);
    else if (!places.includes(write.index)) {
      this.#fail(`write ${write.id} acknowledged at ${write.index}, but it stands at ${places}`);
    }
    this.#ackedIndexMax = Math.max(this.#ackedIndexMax, write.index);
    this.#acks.push({ atMs: write.atMs, indexMax: this.#ackedIndexMax });
  }

  /** Records that a client was told that the write had no effect. */
  refuse(id: number): void {
    this.#refused.add(id);
    const places = this.#places.get(id);
    if (places !== undefined) this.#fail(`write ${id} was refused, but it stands at ${places}`);
  }

  /** A linearizable read that began at `floor` saw the state at `index`. */
  read(read: { readonly floor: number; readonly index: number }): void {
    this.reads += 1;
    if (read.index < read.floor) {
      this.#fail(`stale read: saw ${read.index}, but ${read.floor} was there before it began`);
    }
    this.#readIndexMax = Math.max(this.#readIndexMax, read.index);
  }

  #placeCommand(
    entry: Pick<ApplyEntry, "index" | "kind" | "payload">,
    { loadId }: AppliedHere,
  ): void {
    const command = loadId === undefined ? decodeModelCommand(entry) : { id: loadId };
    const promised = this.#promised.get(entry.index);
    if (promised !== undefined && promised !== command?.id) {
      this.#fail(`write ${promised} acknowledged at ${entry.index}, but it is lost`);
    }
    this.#placedMax = Math.max(this.#placedMax, entry.index);
    if (command === undefined) return;
    const places = this.#places.get(command.id) ?? [];
    const hasName = ((entry.payload[OFFSET.flags] ?? 0) & (FLAG.key | FLAG.session)) !== 0;
    if (places.length > 0 && !hasName) {
      this.#fail(`write ${command.id} stands twice: at ${places} and ${entry.index}`);
    }
    if (this.#refused.has(command.id)) {
      this.#fail(`write ${command.id} was refused, but it is applied at ${entry.index}`);
    }
    this.#places.set(command.id, [...places, entry.index]);
  }

  #configure(index: number, bytes: Uint8Array): void {
    if (this.configurations.has(index)) return;
    const configuration = decodeConfiguration(bytes);
    const before = this.newestConfiguration;
    if (configuration === undefined || before === undefined) {
      this.#fail(`the configuration at ${index} cannot be read`);
      return;
    }
    if (index < this.#newestConfigurationAt) {
      this.#fail(`the configuration at ${index} became known after a later one`);
    }
    if (!quorumsMeet(before, configuration)) {
      this.#fail(`quorums before and behind the change at ${index} need not meet`);
    }
    this.configurations.set(index, configuration);
    this.#newestConfigurationAt = index;
  }
}

/** Whether a set of voters is a quorum: a majority, or both majorities of a joint configuration. */
export function isQuorum(configuration: ConfState, has: (voter: NodeId) => boolean): boolean {
  return [configuration.voters, configuration.votersOutgoing].every((voters) =>
    voters.length === 0 || voters.filter(has).length * 2 > voters.length
  );
}

/** Whether every quorum of one configuration intersects every quorum of the other. */
export function quorumsMeet(left: ConfState, right: ConfState): boolean {
  const ids = [
    ...new Set([
      ...left.voters,
      ...left.votersOutgoing,
      ...right.voters,
      ...right.votersOutgoing,
    ]),
  ];
  for (let set = 0; set < 2 ** ids.length; set++) {
    const isIn = (id: NodeId): boolean => (set >> ids.indexOf(id) & 1) === 1;
    if (isQuorum(left, isIn) && isQuorum(right, (id) => !isIn(id))) return false;
  }
  return true;
}
