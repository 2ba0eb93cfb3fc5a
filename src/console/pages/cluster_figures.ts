/** Derives the Cluster page's alarms and plotted figures from the members' reports. */
import { commitIndexOf, type Member } from "../api/cluster.ts";

export interface Reading {
  readonly members: readonly Member[];
  /** Unix time. */
  readonly seconds: number;
}

export interface Sample {
  readonly seconds: number;
  readonly writes: number;
  readonly reads: number;
  /** Null if there was no request. */
  readonly latencyMs: number | null;
  readonly lag: number;
}

export function alarmsOf(members: readonly Member[]): readonly string[] {
  const voters = members.filter(({ voter }) => voter);
  const spare = voters.filter(({ reachable }) => reachable).length - (voters.length >> 1) - 1;
  const isShort = voters.some(({ reachable }) => !reachable);
  return [
    ...spare < 0 ? ["Too few voters are reachable, so the cluster cannot write."] : [],
    ...spare >= 0 && !members.some(({ leader }) => leader) ? ["There is no leader."] : [],
    ...members.flatMap(memberAlarms),
    ...spare === 0 && isShort ? ["If one more voter fails, the cluster cannot write."] : [],
  ];
}

function memberAlarms({ id, reachable, error, health }: Member): readonly string[] {
  if (!reachable) return [`Node ${id} is unreachable (${error}).`];
  const alarms = health?.alarms.map((alarm) => `Node ${id}: ${alarm}.`) ?? [];
  return alarms.length === 0 && health?.ready === false ? [`Node ${id} is not ready.`] : alarms;
}

export function sampleOf(before: Reading, now: Reading): Sample {
  // A node that has restarted counts from zero again.
  const growth = (key: "reads" | "requests" | "request_microseconds"): number =>
    now.members.reduce((sum, { id, health }) => {
      const old = before.members.find((member) => member.id === id)?.health;
      return sum + (health && old ? Math.max(0, health[key] - old[key]) : 0);
    }, 0);
  const elapsed = now.seconds - before.seconds;
  const commit = commitIndexOf(now.members);
  const requests = growth("requests");
  return {
    seconds: now.seconds,
    writes: Math.max(0, commit - (commitIndexOf(before.members) || commit)) / elapsed,
    reads: growth("reads") / elapsed,
    latencyMs: requests === 0 ? null : growth("request_microseconds") / requests / 1000,
    lag: Math.max(
      0,
      ...now.members.map(({ health }) => commit - (health?.applied_index ?? commit)),
    ),
  };
}
