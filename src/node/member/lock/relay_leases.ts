/**
 * Relay leases (F5). A transaction whose client talks to another node, its relay, lives on the leader only while that
 * node answers heartbeats. The write lock is therefore freed when the relay is lost.
 *
 * A client behind a proxy may send its next request to any member, and give up if that one is lost.
 * The leader cannot tell this from a pause, so a loss also limits the pauses of the lock's holder.
 */
import { retainKeys } from "../../../base/collections/retain_keys.ts";
import type { Clock } from "../../../base/os/clock.ts";
import type { WriteLock } from "./write_lock.ts";
import type { RelayLeasesPort } from "../../ports/clients.ts";

/** The longest gap between two heartbeat responses that a transaction survives. */
export const RELAY_LEASE_MS = 1_500;

/** The gap once the relay's process has exited, if others wait for the write lock. */
const GONE_LEASE_MS = 600;

/** How long the lock's holder may pause after the loss of a member, if others wait. */
export const PAUSE_MS_MAX = 2_000;

/** How long proxies may send requests to a lost member. A longer outage limits no new pause. */
export const RECENT_LOSS_MS = 10_000;

interface Pause {
  readonly sinceMs: number;
  readonly onEnd: () => void;
  /** Infinite until a member is lost. Its return changes nothing: the client has had its error. */
  untilMs: number;
}

/** One per node. Only a leader ends leases. */
export class RelayLeases implements RelayLeasesPort {
  readonly #clock: Clock;
  readonly #heardMs = new Map<number, number>();
  readonly #leases = new Map<number, Set<() => void>>();
  readonly #gone = new Set<number>();
  readonly #lock: Pick<WriteLock, "waitingCount">;
  #leadingSinceMs = Infinity;
  readonly #pauses = new Set<Pause>();

  constructor(clock: Clock, lock: Pick<WriteLock, "waitingCount">) {
    this.#clock = clock;
    this.#lock = lock;
  }

  isSilent(relay: number): boolean {
    const heardMs = Math.max(this.#heardMs.get(relay) ?? -Infinity, this.#leadingSinceMs);
    const isUrgent = this.#gone.has(relay) && this.#lock.waitingCount > 0;
    return this.#clock.monotonicMs() - heardMs > (isUrgent ? GONE_LEASE_MS : RELAY_LEASE_MS);
  }

  grant(relay: number, onEnd: () => void): () => void {
    const leases = this.#leases.get(relay) ?? new Set();
    this.#leases.set(relay, leases.add(onEnd));
    return () => void leases.delete(onEnd);
  }

  watchPause(onEnd: () => void): () => void {
    const pause = { sinceMs: this.#clock.monotonicMs(), onEnd, untilMs: Infinity };
    this.#pauses.add(pause);
    return () => void this.#pauses.delete(pause);
  }

  /** Ends leases first: after a pause of this node, responses are handled before the next tick. */
  onHeard(member: number): void {
    this.#expire(member);
    this.#gone.delete(member);
    this.#heardMs.set(member, this.#clock.monotonicMs());
  }

  /** The transport has evidence that a member's process has exited (E2). */
  onGone(member: number): void {
    this.#gone.add(member);
    for (const pause of this.#pauses) this.#limitPause(pause);
  }

  /** Forgets removed members. A recent loss still limits pauses, so a later change forgets that member. */
  onMembersChanged(members: readonly number[]): void {
    const sinceMs = this.#clock.monotonicMs() - Math.max(RECENT_LOSS_MS, RELAY_LEASE_MS);
    const recent = [...this.#heardMs].flatMap(([id, heardMs]) => heardMs >= sinceMs ? [id] : []);
    for (const each of [this.#heardMs, this.#gone]) retainKeys(each, [...members, ...recent]);
  }

  poll(): void {
    for (const relay of this.#leases.keys()) this.#expire(relay);
    for (const pause of this.#pauses) this.#limitPause(pause);
  }

  /** Call when this node begins or ends to lead. */
  reset(
    { isLeader, peers }: { readonly isLeader: boolean; readonly peers: readonly number[] },
  ): void {
    this.#heardMs.clear();
    this.#leadingSinceMs = isLeader ? this.#clock.monotonicMs() : Infinity;
    // The former leader may never be heard.
    for (const peer of peers) this.#heardMs.set(peer, this.#leadingSinceMs);
  }

  #limitPause(pause: Pause): void {
    const nowMs = this.#clock.monotonicMs();
    for (const [member, heardMs] of this.#heardMs) {
      const isLost = this.#gone.has(member) || this.isSilent(member);
      if (!isLost || nowMs - heardMs > RECENT_LOSS_MS) continue;
      pause.untilMs = Math.min(pause.untilMs, Math.max(pause.sinceMs, heardMs) + PAUSE_MS_MAX);
    }
    if (nowMs <= pause.untilMs || this.#lock.waitingCount === 0) return;
    this.#pauses.delete(pause);
    pause.onEnd();
  }

  #expire(relay: number): void {
    const leases = this.#leases.get(relay);
    if (leases === undefined || !this.isSilent(relay)) return;
    this.#leases.delete(relay);
    for (const onEnd of leases) onEnd();
  }
}
