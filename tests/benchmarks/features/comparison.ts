/** Times the ways to do one job in Dust, and the same job in a peer, in alternating rounds. */
import { readFigures } from "../../features/limits/process_figures.ts";
import type { Cluster } from "../servers.ts";
import { median, medianRatio, rotated } from "../table.ts";

/** Round 0 is longer and does not count, because V8 compiles meanwhile. */
const WARM_UP_TURNS = 2;

/** Does the job at least once, and until `durationMs` have passed. @returns how often. */
export type Turn = (durationMs: number) => Promise<number>;

export interface Job {
  readonly title: string;
  /** By the name of the interface. */
  readonly dust: Readonly<Record<string, Turn>>;
  readonly peerName: string;
  readonly peer: Turn;
}

export interface Figure {
  readonly title: string;
  readonly dustMs: number;
  /** Of all nodes. The rest of the time is the client's, or waiting. */
  readonly nodesCpuMs: number;
  readonly peerName: string;
  readonly peerMs: number;
  readonly ratio: number;
}

export interface Plan {
  readonly rounds: number;
  readonly turnMs: number;
  /** Selects figures by their titles. */
  readonly only: RegExp;
}

export function repeating(work: () => Promise<unknown>): Turn {
  return async (durationMs) => {
    const endMs = performance.now() + durationMs;
    for (let count = 1;; count++) {
      await work();
      if (performance.now() >= endMs) return count;
    }
  };
}

export async function compare(job: Job, cluster: Cluster, plan: Plan): Promise<readonly Figure[]> {
  const sideOf = (title: string, turn: Turn) => ({
    ...{ title, turn },
    ...{ timesMs: new Array<number>(), cpuMs: new Array<number>() },
  });
  const sides = Object.entries(job.dust)
    .map(([name, turn]) => sideOf(`${job.title}: ${name}`, turn))
    .filter(({ title }) => plan.only.test(title));
  if (sides.length === 0) return [];
  const peer = sideOf(job.peerName, job.peer);
  const cpuMsNow = (): number =>
    cluster.servers.reduce((sum, { pid }) => sum + 1000 * readFigures(pid).cpuSeconds, 0);
  for (let round = 0; round <= plan.rounds; round++) {
    for (const { turn, timesMs, cpuMs } of rotated([peer, ...sides], round)) {
      const [cpuBeforeMs, startedMs] = [cpuMsNow(), performance.now()];
      const count = await turn(round === 0 ? WARM_UP_TURNS * plan.turnMs : plan.turnMs);
      if (round === 0) continue;
      timesMs.push((performance.now() - startedMs) / count);
      cpuMs.push((cpuMsNow() - cpuBeforeMs) / count);
    }
  }
  return sides.map(({ title, timesMs, cpuMs }) => ({
    title,
    dustMs: median(timesMs),
    nodesCpuMs: median(cpuMs),
    peerName: job.peerName,
    peerMs: median(peer.timesMs),
    ratio: medianRatio(peer.timesMs, timesMs),
  }));
}
