/**
 * Tries every order of two attempts of a request that commits, two of a ROLLBACK, a cancel, an expiry, a
 * change of leader, a full disk and forgotten ids. Whatever anyone has heard must hold in the end.
 */
import { match, strictEqual } from "node:assert/strict";
import { type Carried, decide, type Decision, type Known, type Step } from "./decision.ts";

type Decide = (known: Known, carried: Carried, end?: End) => Decision;
type End = "error" | "no_change";
type Heard = "rolled_back" | "no_change" | "committed" | "too_late";

interface Attempt {
  readonly kind: "commit" | "rollback" | "cancel";
  readonly isFirst: boolean;
  /** Whether its response reaches the client. */
  readonly isHeard: boolean;
  phase: "sent" | "start" | "run" | "fail" | "done";
  /** The term of the node on which it runs. */
  term: number;
  isHeld: boolean;
  /** Whether its node knows that the log has had no outcome, however long ago the baton was made. */
  isCurrent: boolean;
}

interface World {
  readonly baton: Carried["baton"];
  readonly mayWrite: boolean;
  /** The outcome under the transaction's id: a commit, or the end that an attempt has recorded. */
  log: "commit" | { readonly end: End; readonly by: number } | undefined;
  isForgotten: boolean;
  changes: number;
  disk: "free" | "full" | "freed";
  term: number;
  /** The transaction between two requests. */
  held: { readonly term: number; readonly state: "open" | "canceled" | "expired" } | undefined;
  readonly attempts: readonly Attempt[];
  readonly heard: Heard[];
}

/** @returns the events that break the rule, if any do. */
function search(decide: Decide): string | undefined {
  const seen = new Set<string>();
  const queue = [...firstWorlds()].map((world) => ({ world, events: `baton ${world.baton}` }));
  for (const { world, events } of queue) {
    if (breaksRule(world)) return `${events}: ${world.changes} commits, heard ${world.heard}`;
    for (const [name, change] of eventsOf(world, decide)) {
      const next = {
        ...world,
        attempts: world.attempts.map((each) => ({ ...each })),
        heard: [...world.heard],
      };
      change(next);
      const text = keyOf(next);
      if (!seen.has(text)) queue.push({ world: next, events: `${events}, ${name}` });
      seen.add(text);
    }
  }
  return undefined;
}

function keyOf({ attempts, ...rest }: World): string {
  const keys = attempts.map((each) =>
    each.phase === "done" ? each.kind + each.isHeard : Object.values(each).join()
  );
  return JSON.stringify(Object.values(rest)) + keys.join();
}

function breaksRule({ changes, heard }: World): boolean {
  if (changes > 1 || heard.includes("committed") && changes === 0) return true;
  return heard.includes("rolled_back") && heard.some((each) => each !== "rolled_back") ||
    changes > 0 && (heard.includes("rolled_back") || heard.includes("no_change"));
}

function* firstWorlds(): Generator<World> {
  const sent = (kind: Attempt["kind"], isFirst: boolean, isHeard: boolean): Attempt => (
    { kind, isFirst, isHeard, phase: "sent", term: 0, isHeld: false, isCurrent: false }
  );
  const cases = [
    ["none", true],
    ["unwritten", true],
    ["written", true],
    ["written", false],
  ] as const;
  for (const [baton, mayWrite] of cases) {
    const lost = sent("commit", true, false);
    const clients = [
      [sent("commit", true, true), sent("cancel", true, true)],
      [lost, sent("commit", false, true), sent("cancel", true, true)],
      ...baton === "none" ? [] : [
        [
          lost,
          sent("commit", false, false),
          sent("rollback", true, false),
          sent("rollback", false, true),
        ],
        [lost, sent("rollback", true, true), sent("cancel", true, true)],
      ],
    ];
    for (const attempts of clients) {
      yield {
        ...{ baton, mayWrite, attempts, heard: [], log: undefined, isForgotten: false, changes: 0 },
        ...{
          disk: "free",
          term: 1,
          held: baton === "none" ? undefined : { term: 1, state: "open" },
        },
      };
    }
  }
}

type Event = readonly [name: string, change: (world: World) => void];

function* eventsOf(world: World, decide: Decide): Generator<Event> {
  const { term, disk, held, isForgotten, attempts } = world;
  if (term === 1) yield ["new leader", (next) => next.term = 2];
  if (disk === "free") yield ["disk full", (next) => next.disk = "full"];
  if (disk === "full") yield ["disk freed", (next) => next.disk = "freed"];
  if (!isForgotten) yield ["ids forgotten", forget];
  if (held?.state === "open") yield ["expiry", (next) => next.held = { ...held, state: "expired" }];
  for (const [at, { kind, phase }] of attempts.entries()) {
    const on = (name: string, change: (run: Run) => void): Event => [
      `${kind} ${at} ${name}`,
      (next) => change(new Run(next, at, decide)),
    ];
    if (phase === "sent" && kind === "cancel") {
      const isOpen = held?.state === "open" || attempts.some((each) => each.phase === "run");
      if (isOpen) yield on("arrives", (run) => run.cancel());
    } else if (phase === "sent") {
      // A node runs the attempts of one stream one after another.
      const isFree = (node: number): boolean =>
        attempts.every((each) =>
          each.kind === "cancel" || each.term !== node || each.phase === "done"
        );
      for (const node of new Set([term, held?.term ?? term])) {
        if (isFree(node)) yield on(`arrives at ${node}`, (run) => run.arrive(node));
      }
    }
    if (phase === "start") yield on("starts", (run) => run.start());
    if (phase === "run") yield on("commits", (run) => run.commit());
    if (phase === "run") yield on("changes nothing", (run) => run.end("no_change"));
    if (phase === "run" || phase === "fail") yield on("ends", (run) => run.end("error"));
  }
}

function forget(world: World): void {
  [world.log, world.isForgotten] = [undefined, true];
  // The entry of a cancel has the time at which that has arrived.
  for (const each of world.attempts) each.isCurrent &&= each.kind !== "cancel";
}

/** The steps of one attempt, as InteractiveTransaction takes them. */
class Run {
  readonly #world: World;
  readonly #at: number;
  readonly #own: Attempt;
  readonly #decide: Decide;

  constructor(world: World, at: number, decide: Decide) {
    [this.#world, this.#at, this.#decide] = [world, at, decide];
    this.#own = world.attempts[at] as Attempt;
  }

  arrive(node: number): void {
    const [world, own] = [this.#world, this.#own];
    const state = world.held?.term === node ? world.held.state : undefined;
    own.term = node;
    own.isHeld = state === "open" || state === "canceled" || world.baton === "none";
    own.isCurrent = state !== undefined;
    if (state === "open" || state === "canceled") world.held = undefined;
    if (own.kind === "rollback" || state === "canceled" || state === "expired") own.phase = "fail";
    else own.phase = state === "open" ? "run" : "start";
  }

  cancel(): void {
    const [world, own] = [this.#world, this.#own];
    const running = world.attempts.find(({ phase }) => phase === "run");
    Object.assign(own, { phase: "fail", isHeld: true, isCurrent: running?.isCurrent ?? true });
    own.term = running?.term ?? world.held?.term ?? 0;
    if (running !== undefined) running.phase = "fail";
    else world.held = { term: own.term, state: "canceled" };
  }

  start(): void {
    const isBegin = this.#world.baton === "none";
    const decision = this.#ask(isBegin ? "begin" : "resume", "error");
    if (decision !== "run") return this.#finish(decision, "error");
    Object.assign(this.#own, { phase: "run", isHeld: true, isCurrent: false });
  }

  commit(): void {
    const world = this.#world;
    // Without a leader, or with another outcome, the request is interrupted.
    if (this.#own.term !== world.term || this.#lookUp() !== "nothing") {
      return void (this.#own.phase = "done");
    }
    if (world.disk === "full") return void (this.#own.phase = "fail");
    world.log = "commit";
    world.changes += 1;
    this.#hear("committed");
  }

  end(end: End): void {
    const { kind } = this.#own;
    this.#finish(
      this.#ask(kind === "commit" ? "end" : kind === "rollback" ? "leave" : kind, end),
      end,
    );
  }

  #finish(decision: Decision, end: End): void {
    const { log, disk } = this.#world;
    const heardOf = (end: End): Heard => end === "error" ? "rolled_back" : end;
    // A commit fails if the log has refused to record it.
    if (decision === "report") this.#hear(disk === "full" ? "rolled_back" : heardOf(end));
    else if (decision === "expired") this.#hear("rolled_back");
    else if (decision === "too_late") this.#hear(decision);
    else if (decision !== "repeat") this.#own.phase = "done";
    else this.#hear(typeof log === "object" ? heardOf(log.end) : "committed");
  }

  #hear(outcome: Heard): void {
    const { heard } = this.#world;
    this.#own.phase = "done";
    if (this.#own.isHeard && !heard.includes(outcome)) heard.push(outcome);
  }

  #ask(step: Step, end: End): Decision {
    const [world, { kind, isHeld, isFirst }] = [this.#world, this.#own];
    const mayCommit = kind === "commit";
    const carried = {
      step,
      isHeld,
      isFirst,
      mayCommit,
      baton: world.baton,
      mayWrite: mayCommit && world.mayWrite,
    };
    const first = this.#decide("unasked", carried, end);
    if (first !== "look_up" && first !== "record") return first;
    const known = world.disk === "full" ? "refused" : this.#lookUp();
    if (known !== "nothing" || first === "look_up") return this.#decide(known, carried, end);
    world.log = { end, by: this.#at };
    return this.#decide("own_end", carried, end);
  }

  #lookUp(): Known {
    const { log, isForgotten, term } = this.#world;
    if (log !== undefined) {
      return log === "commit" || log.end === "no_change" ? "commit" : "other_end";
    }
    return isForgotten && !(this.#own.isCurrent && this.#own.term === term)
      ? "forgotten"
      : "nothing";
  }
}

Deno.test("what anyone has heard of a transaction holds for all its attempts, in every order (F7)", () => {
  strictEqual(search(decide), undefined);
});

const FAULTS: Readonly<Record<string, (...input: Parameters<Decide>) => boolean>> = {
  "a rollback whose entry a full disk has refused": (known, { step }) =>
    known === "refused" && step === "leave",
  "a rollback after the id is forgotten": (known, { step }) =>
    known === "forgotten" && step === "leave",
  "a commit without a change, and without an entry": (_, { step }, end) =>
    step === "end" && end === "no_change",
  "a cancel before its entry": (_, { step }) => step === "cancel",
  "an error that another attempt need not get": (known, { step }, end) =>
    known === "refused" && step === "end" && end === "error",
};

for (const [name, reports] of Object.entries(FAULTS)) {
  Deno.test(`the search finds that it is wrong to report ${name}`, () => {
    const found = search((...input) => reports(...input) ? "report" : decide(input[0], input[1]));
    match(found ?? "", /[12] commits/);
  });
}
