/** `dust status --wait`: waits until the next node of a rolling restart may be stopped. */
import { formatDuration } from "../base/formats/duration.ts";
import { ClientError, PermissionError } from "../tools/client/client_error.ts";
import { elementsOf, type Json, memberOf, plainText } from "../tools/client/exact_json.ts";
import type { NodeClient } from "../tools/client/node_client.ts";
import { fetchJson } from "../tools/client/responses.ts";
import { DenoClock } from "../base/os/deno_clock.ts";
import { IMPAIRMENTS } from "../node/member/health/impairment.ts";
import { print } from "./print.ts";

const POLL_MS = 250;

/** The cluster works around these alarms by itself. All others need time, or an operator. */
const TOLERATED_ALARMS: readonly string[] = [
  IMPAIRMENTS.log_slow.text,
  IMPAIRMENTS.database_slow.text,
  IMPAIRMENTS.network_lossy.text,
];

/** Prints each new reason to wait. @throws {ClientError} after `timeoutMs`. */
export async function waitForVoters(client: NodeClient, timeoutMs: number): Promise<void> {
  const [clock, check] = [new DenoClock(), new VoterCheck(client)];
  const untilMs = clock.monotonicMs() + timeoutMs;
  for (let printed = "";; await clock.sleep(POLL_MS)) {
    const reason = await check.reasonToWait().catch((error) => {
      if (error instanceof ClientError && !(error instanceof PermissionError)) return error.message;
      throw error;
    });
    if (reason === undefined) return;
    if (clock.monotonicMs() >= untilMs) {
      throw new ClientError(`gave up after ${formatDuration(timeoutMs)}: ${reason}`);
    }
    if (reason !== printed) print(Deno.stderr, `Waiting: ${printed = reason}\n`);
  }
}

class VoterCheck {
  readonly #client: NodeClient;
  /** What was committed at the previous check. Under load, no follower ever has the very last entry. */
  #commitIndex: number | undefined;

  constructor(client: NodeClient) {
    this.#client = client;
  }

  async reasonToWait(): Promise<string | undefined> {
    const earlierIndex = this.#commitIndex;
    this.#commitIndex = undefined;
    const response = await fetchJson(this.#client, {
      method: "GET",
      path: "nodes?ver=2&nonvoters&health&timeout=2s",
    });
    const members = elementsOf(memberOf(response, "nodes"));
    const voters = members.filter((member) => memberOf(member, "voter") === true);
    this.#commitIndex = Math.max(0, ...voters.map((voter) => figureOf(voter, "commit_index")));
    for (const voter of voters) {
      const problem = problemOf(voter, earlierIndex ?? this.#commitIndex);
      if (problem !== undefined) return `node ${idOf(voter)} ${problem}`;
    }
    for (const member of members) {
      const alarm = alarmsOf(member).find((text) => !TOLERATED_ALARMS.includes(text));
      if (alarm !== undefined) return `node ${idOf(member)}: ${alarm}`;
    }
    if (!voters.some((voter) => memberOf(voter, "leader") === true)) {
      return "the cluster has no leader";
    }
    const { status } = await this.#client.send({ method: "GET", path: "readyz" });
    return status === 503 ? `${this.#client.address} is not ready` : undefined;
  }
}

function problemOf(voter: Json, commitIndex: number): string | undefined {
  if (memberOf(voter, "reachable") !== true) return "is unreachable";
  if (memberOf(voter, "health") === undefined) return "does not report its progress";
  if (healthOf(voter, "ready") !== true) return "is not ready";
  if (figureOf(voter, "damaged_databases") > 0) return "has a damaged or missing database";
  return figureOf(voter, "applied_index") < commitIndex ? "is catching up" : undefined;
}

/** What a member of `/nodes?health` reports to be wrong with it. */
export function alarmsOf(member: Json): string[] {
  return elementsOf(healthOf(member, "alarms")).map((alarm) => plainText(alarm));
}

function idOf(voter: Json): string {
  return plainText(memberOf(voter, "id"));
}

function healthOf(voter: Json, name: string): Json | undefined {
  return memberOf(memberOf(voter, "health"), name);
}

function figureOf(voter: Json, name: string): number {
  return Number(plainText(healthOf(voter, name)));
}
