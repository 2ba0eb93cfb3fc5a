/**
 * Chooses the cluster, base and segments for a restore. A target that cannot be restored gets an
 * error that names the nearest ones that can.
 */
import { assertDefined } from "../../base/errors/assert.ts";
import { type ClusterHistory, gapReason, lastMs, type Range } from "./cluster_history.ts";
import type { BaseFile, SegmentFile } from "./history_file.ts";
import { momentText } from "./moment.ts";

export type Target =
  | { readonly kind: "latest" }
  | { readonly kind: "before"; readonly index: number }
  | { readonly kind: "at"; readonly timeMs: number; readonly nowMs: number };

export interface RestorePlan {
  readonly target: Target;
  readonly history: ClusterHistory;
  readonly range: Range;
  readonly base: BaseFile;
  /** All that follow the base without a gap. A replay stops at the first check past its target. */
  readonly segments: readonly SegmentFile[];
}

/** The chosen index is in the history, but does not fit the chosen database. */
export class WrongIndexError extends Error {}

interface Place {
  readonly history: ClusterHistory;
  readonly range: Range;
}

/** The start of a cluster id that tells it from the others. */
const SHOWN_ID_DIGITS = 8;

/**
 * @param cluster a cluster id or its start; "" for the only cluster and its predecessors.
 * @throws {Error}
 */
export function planRestore(
  histories: readonly ClusterHistory[],
  { target, cluster }: { readonly target: Target; readonly cluster: string },
): RestorePlan {
  const line = cluster === "" ? lineOf(histories) : [findCluster(histories, cluster)];
  const places = line.flatMap((history) => history.ranges.map((range) => ({ history, range })));
  if (places.at(-1)?.history !== line.at(-1)) {
    throw new Error("it has no base copy of the database; one may still be uploading");
  }
  const { history, range } = target.kind === "before"
    ? placeBefore(places, target.index)
    : target.kind === "at"
    ? placeAt(places, target)
    : latestPlace(places);
  const base = history.bases.findLast(({ index, timeMs }) =>
    index <= range.last && (target.kind !== "before" || index < target.index) &&
    (target.kind !== "at" || timeMs <= target.timeMs)
  );
  const found = assertDefined(base, "planRestore: a range without a base");
  return { target, history, range, base: found, segments: history.segmentsAfter(found.index) };
}

/** The same restore from the previous base; undefined if no other base leads to the target. */
export function planFromOlderBase(plan: RestorePlan): RestorePlan | undefined {
  const { history, range } = plan;
  const base = history.bases[history.bases.indexOf(plan.base) - 1];
  if (base === undefined || base.index < range.first) return undefined;
  return { ...plan, base, segments: history.segmentsAfter(base.index) };
}

/** Whether the target is past the last stored write, so that writes may be missing from the result. */
export function isPastEnd({ target, range }: RestorePlan): boolean {
  return target.kind === "latest" || (target.kind === "at" && target.timeMs > range.endMs);
}

/** @throws {Error} unless `start` begins the id of exactly one cluster. */
export function findCluster(histories: readonly ClusterHistory[], start: string): ClusterHistory {
  const [found, other] = histories.filter(({ clusterId }) => clusterId.startsWith(start));
  if (found !== undefined && other === undefined) return found;
  throw new Error(`--cluster ${start} is not one of its clusters: ${clusterList(histories)}`);
}

/**
 * The histories that a command for the running cluster `ownId` may choose from: all but those of its
 * copies, which began with its data or with a predecessor's. An idle cluster looks like one that its
 * copy has replaced, so only the fact that it runs tells the two apart.
 * @throws {Error} if there are copies, but the cluster itself has no history here.
 */
export function withoutCopies(
  histories: readonly ClusterHistory[],
  ownId: string,
): readonly ClusterHistory[] {
  const own = ancestryOf(ownId, histories);
  const copies = histories.filter(({ clusterId }) =>
    !own.has(clusterId) && !ancestryOf(clusterId, histories).isDisjointFrom(own)
  );
  if (copies.length === 0 || histories.some(({ clusterId }) => clusterId === ownId)) {
    return histories.filter((each) => !copies.includes(each));
  }
  throw new Error(
    `it lacks the history of the node's cluster ${
      ownId.slice(0, SHOWN_ID_DIGITS)
    }; to use that of a copy of this cluster, choose one with --cluster: ${clusterList(copies)}`,
  );
}

/** @throws {Error} if it has several clusters, because any of them may be a copy of the node's. */
export function assertOneCluster(histories: readonly ClusterHistory[], reason: string): void {
  if (histories.length === 1) return;
  throw new Error(
    `it holds several clusters, and the node does not tell which is its own (${reason}); choose one with --cluster: ${
      clusterList(histories)
    }`,
  );
}

/** The ids of a cluster and of its predecessors. */
function ancestryOf(clusterId: string, histories: readonly ClusterHistory[]): ReadonlySet<string> {
  const ids = new Set([clusterId]);
  // The loop also reaches what it adds.
  for (const id of ids) ids.add(histories.find((each) => each.clusterId === id)?.predecessor ?? id);
  return ids;
}

/**
 * The one cluster that no other continues, after its predecessors. A cluster that has written since
 * another began with its data was not replaced by it.
 */
function lineOf(histories: readonly ClusterHistory[]): readonly ClusterHistory[] {
  const continues = (later: ClusterHistory, earlier: ClusterHistory): boolean =>
    later.predecessor === earlier.clusterId &&
    lastMs(earlier) <= (later.bases[0]?.timeMs ?? Infinity);
  const line = histories.filter((each) => !histories.some((other) => continues(other, each)));
  if (line.length !== 1) {
    throw new Error(
      `it holds several clusters; choose one with --cluster, or "cluster" in the file of --auto-restore: ${
        clusterList(histories)
      }`,
    );
  }
  // Each predecessor is added behind its successor, so this loop reaches it too.
  for (const later of line) {
    line.push(...histories.filter((each) => !line.includes(each) && continues(later, each)));
  }
  return line.reverse();
}

function clusterList(histories: readonly ClusterHistory[]): string {
  return histories.map((history) =>
    `${history.clusterId.slice(0, SHOWN_ID_DIGITS)} (last write ${momentText(lastMs(history))}${
      history.predecessor
        ? `; began with the data of ${history.predecessor.slice(0, SHOWN_ID_DIGITS)}`
        : ""
    })`
  ).join(", ");
}

function latestPlace(places: readonly Place[]): Place {
  const place = assertDefined(places.at(-1), "latestPlace: no range");
  const reason = gapReason(place.history, place.range);
  if (reason === undefined) return place;
  throw new Error(
    `${reason}, and no base copy follows; the latest state that can be restored is --before ${
      place.range.last + 1
    }`,
  );
}

function placeBefore(places: readonly Place[], index: number): Place {
  const found = places.filter(({ range }) => range.first < index && index <= range.last + 1);
  const [place, other] = found;
  if (other !== undefined) {
    const clusters = clusterList(found.map(({ history }) => history));
    throw new Error(`several clusters have index ${index}; choose one with --cluster: ${clusters}`);
  }
  if (place !== undefined) return place;
  const earlier = places.findLast(({ range }) => range.last < index);
  const later = places.find(({ range }) => range.first >= index);
  throw outside(`index ${index}`, { earlier, later }, [
    earlier && `--before ${earlier.range.last + 1}`,
    later && `--before ${later.range.first + 1}`,
  ]);
}

function placeAt(places: readonly Place[], { timeMs, nowMs }: Target & { kind: "at" }): Place {
  const earlier = places.findLast(({ range }) => range.startMs <= timeMs);
  // A cluster that stores nothing may be idle. Only the cluster can tell; see `isPastEnd`.
  const isCurrent = earlier === places.at(-1) && earlier?.range.next === "nothing";
  const endMs = Math.max(earlier?.range.endMs ?? 0, isCurrent ? nowMs : 0);
  if (earlier !== undefined && timeMs <= endMs) return earlier;
  const later = places.find(({ range }) => range.startMs > timeMs);
  throw outside(momentText(timeMs), { earlier, later }, [
    earlier && `--at ${momentText(earlier.range.endMs)}`,
    later && `--at ${momentText(later.range.startMs)}`,
  ]);
}

function outside(
  subject: string,
  { earlier, later }: { readonly earlier: Place | undefined; readonly later: Place | undefined },
  options: readonly (string | undefined)[],
): Error {
  const reason = earlier && gapReason(earlier.history, earlier.range);
  const where = earlier === undefined
    ? "before the start of the history"
    : reason !== undefined || later !== undefined
    ? `in a gap of the history (${reason ?? "a new cluster began"})`
    : "after the end of the history";
  const nearest = options.filter((option) => option !== undefined);
  const advice = nearest.length === 1 ? "the nearest that works is" : "the nearest that work are";
  return new Error(`${subject} is ${where}; ${advice} ${nearest.join(" and ")}`);
}
