import { deepStrictEqual, rejects, strictEqual, throws } from "node:assert/strict";
import { OperatingError } from "../../../base/errors/errors.ts";
import { decodeCommand } from "../../../command/command_decoder.ts";
import { FakeClock } from "../../../base/os/testing/fake_clock.ts";
import { asNodeParts } from "../../testing/exposed_node.ts";
import { settle } from "../../testing/fakes.ts";
import { WriteLock } from "../../member/lock/write_lock.ts";
import { type Proposal, Proposals } from "../../loop/write/proposals.ts";
import { LoadLeader, type LoadLeaderOptions } from "./load_leader.ts";
import { LoadProgress } from "./load_progress.ts";

const UPLOAD_ID = "a".repeat(32);
const NAME = `3-${UPLOAD_ID}`;
const LAST_INDEX = 40;
const DONE = { results: "[]", raftIndex: LAST_INDEX };
const LOAD = {
  step: "run",
  content: "file",
  source: 1,
  uploadId: UPLOAD_ID,
  sizeBytes: 1,
  format: 0,
  timeoutMs: 0,
  idempotency: undefined,
} as const;
const FULL = new OperatingError("disk_full", "no space");

/** Node 1 leads voters 1 to 3 and read replica 4, and has begun to replicate a file. */
class Scene {
  readonly clock = new FakeClock();
  readonly client = new AbortController();
  /** The files that the proposed entries name. */
  readonly proposed: (string | undefined)[] = [];
  refusal: Proposal["refusal"];
  readonly node = {
    id: 1,
    isLeader: true,
    clock: this.clock,
    term: 3,
    lastIndex: LAST_INDEX,
    configuration: {
      voters: [1, 2, 3],
      votersOutgoing: [] as number[],
      learners: [4],
      learnersNext: [],
    },
    row: (id: number): object => ({ name: `n${id}` }),
    assertWritable: (): void => {},
    commit: (payload: Uint8Array, { refusal }: Pick<Proposal, "refusal">): Promise<typeof DONE> => {
      this.refusal = refusal;
      const command = decodeCommand(payload);
      this.proposed.push(command.kind === "execute" ? command.options.loadedFile : undefined);
      return Promise.resolve(DONE);
    },
  };
  readonly #copies = new Map<number, PromiseWithResolvers<void>>();
  readonly leader = new LoadLeader({
    ...asNodeParts(this.node) as object,
    progress: new LoadProgress(),
    stage: (_file, signal) => this.#copy(1, signal),
    call: (member, _call, { signal }) => this.#copy(member, signal).then(() => DONE),
  } as LoadLeaderOptions);
  readonly outcome = this.leader.run(LOAD, this.client.signal);

  #copy(member: number, signal: AbortSignal): Promise<void> {
    const copy = Promise.withResolvers<void>();
    this.#copies.set(member, copy);
    signal.addEventListener("abort", () => copy.reject(signal.reason));
    return copy.promise;
  }

  async staged(...members: readonly number[]): Promise<void> {
    for (const member of members) this.#copies.get(member)?.resolve();
    await settle();
  }

  fail(...members: readonly number[]): void {
    for (const member of members) this.#copies.get(member)?.reject(FULL);
  }

  async wait(durationMs: number): Promise<void> {
    await this.clock.advance(durationMs);
    await settle();
  }
}

Deno.test("LoadLeader proposes a load only once it and a majority of the voters have the file (S6)", async () => {
  for (const [early, last] of [[[1, 4], 2], [[2, 3, 4], 1]] as const) {
    const scene = new Scene();
    await scene.staged(...early);
    await scene.wait(60_000);
    deepStrictEqual(scene.proposed, []);
    await scene.staged(last);
    await scene.wait(60_000);
    deepStrictEqual(scene.proposed, [NAME]);
    deepStrictEqual(await scene.outcome, DONE);
  }
});

Deno.test("LoadLeader needs both majorities during a change of the voters (S6)", async () => {
  const scene = new Scene();
  scene.node.configuration.votersOutgoing = [1, 3, 4];
  await scene.staged(1, 2);
  await scene.wait(60_000);
  deepStrictEqual(scene.proposed, []);
  await scene.staged(4);
  scene.fail(3);
  deepStrictEqual(await scene.outcome, DONE);
});

Deno.test("LoadLeader gives the other members as long again as the majority took (S6)", async () => {
  const scene = new Scene();
  await scene.wait(20_000);
  await scene.staged(1, 2);
  await scene.wait(19_999);
  deepStrictEqual(scene.proposed, []);
  await scene.wait(1);
  deepStrictEqual(scene.proposed, [NAME]);
});

Deno.test("LoadLeader refuses a load that it or a majority cannot store, and names the members (S6)", async () => {
  for (const [members, message] of [[[1], /\(n1: no space\)/], [[2, 3], /n2: .*n3: /]] as const) {
    const scene = new Scene();
    scene.fail(...members);
    await rejects(scene.outcome, { code: "disk_full", message });
    deepStrictEqual(scene.proposed, []);
  }
});

Deno.test("LoadLeader proposes nothing after it is deposed or the client has gone (S6)", async () => {
  const [deposed, abandoned] = [new Scene(), new Scene()];
  await deposed.staged(1, 2);
  deposed.node.isLeader = false;
  deposed.leader.onRoleChanged();
  await rejects(deposed.outcome, /the leader changed, and nothing was loaded/);
  await abandoned.staged(1, 2);
  abandoned.client.abort();
  await rejects(abandoned.outcome, { code: "canceled" });
  deepStrictEqual([...deposed.proposed, ...abandoned.proposed], []);
});

Deno.test("A load's entry is refused if the voters that have the file become a minority (S6)", async () => {
  const scene = new Scene();
  scene.fail(3, 4);
  await scene.staged(1, 2);
  const [proposals, refused] = [new Proposals(), [] as string[]];
  const proposal: Proposal = {
    payload: new Uint8Array(1),
    format: 0,
    queueDeadlineMs: 1,
    deadlineMs: 1,
    refusal: scene.refusal,
    resolve: () => {},
    reject: ({ code }) => refused.push(code),
  };
  proposals.add(proposal);
  proposals.onMembersChanged();
  strictEqual(proposals.count, 1);
  scene.node.configuration.voters.push(4);
  proposals.onMembersChanged();
  deepStrictEqual([proposals.count, proposals.queuedBytes, refused], [0, 0, ["disk_full"]]);
  throws(() => proposals.add(proposal), /a majority must store the file/);
});

Deno.test("LoadLeader leaves nothing of SQL whose client goes before it has the lock (S6)", async () => {
  const lock = new WriteLock({
    isLeading: () => true,
    isDrained: () => false,
    isStalled: () => false,
  });
  const discarded: string[] = [];
  const leader = new LoadLeader({
    ...asNodeParts({ ...new Scene().node, locks: { of: () => ({ lock }) } }) as object,
    entropy: { bytes: (count) => new Uint8Array(count) },
    fetch: (_file, _signal) => Promise.resolve({ id: UPLOAD_ID, sizeBytes: 1 }),
    files: { discard: (id): Promise<void> => Promise.resolve(void discarded.push(id)) },
  } as LoadLeaderOptions);
  const outcome = leader.run({ ...LOAD, content: "sql", source: 2 }, AbortSignal.abort());
  await rejects(outcome, /The client has disconnected/);
  // A rejection that nothing awaits would end the process here.
  await settle();
  deepStrictEqual([lock.isClosed, discarded.includes(UPLOAD_ID)], [false, true]);
});

Deno.test("LoadLeader.endIndexOf() answers only for its own term, and 0 while the load runs (S6)", async () => {
  const scene = new Scene();
  strictEqual(scene.leader.endIndexOf(NAME), 0);
  throws(() => scene.leader.endIndexOf(`2-${UPLOAD_ID}`), { code: "not_leader" });
  await scene.staged(1, 2, 3, 4);
  await scene.outcome;
  strictEqual(scene.leader.endIndexOf(NAME), LAST_INDEX);
});

Deno.test("LoadLeader refuses a load that waits for the history when the leader changes, and has staged nothing", async () => {
  const { node, client } = new Scene();
  const sizes: number[] = [];
  // Without `files`, `stage` and `call`, any later step would throw a TypeError.
  const leader = new LoadLeader({
    ...asNodeParts(node) as object,
    history: {
      admitLoad: (sizeBytes, signal) => {
        sizes.push(sizeBytes);
        return new Promise((_, reject) => signal.onabort = () => reject(signal.reason));
      },
    },
  } as LoadLeaderOptions);
  const outcomes = (["file", "sql"] as const).map((content, at) =>
    leader.run({ ...LOAD, content, uploadId: `${at}`.repeat(32), database: 7 }, client.signal)
  );
  node.isLeader = false;
  leader.onRoleChanged();
  const refusal = { code: "overloaded", message: /nothing was loaded/ };
  await Promise.all(outcomes.map((outcome) => rejects(outcome, refusal)));
  deepStrictEqual(sizes, [1, Infinity]);
});
