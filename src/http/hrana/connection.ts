/** Carries a stream's connection state (F4) into its database requests and out of their results. */
import { connectionIn } from "../../command/connection_state.ts";
import type { RequestBody } from "../../command/request.ts";
import type { StreamsPort } from "../database_port.ts";
import type { StepOutcome } from "./batch.ts";
import { membersOf, outcomeOf } from "./outcomes.ts";
import { encodeUnchecked, type Stmt } from "./request.ts";

/** One per stream. */
export class HranaConnection {
  readonly #host: Pick<StreamsPort, "hasConnections">;
  #state: string;

  /** `state` is in the form of `connectionText`. */
  constructor(host: Pick<StreamsPort, "hasConnections">, state: string) {
    this.#host = host;
    this.#state = state;
  }

  get state(): string {
    return this.#state;
  }

  bodyOf(statements: readonly Stmt[]): RequestBody {
    const body = this.#host.hasConnections ? { connection: this.#state, statements } : statements;
    return { kind: "hrana", text: encodeUnchecked(body) };
  }

  /** Splits a JSON array of results into one outcome per statement, and adopts the new state. */
  outcomesOf(results: string): readonly (StepOutcome & object)[] {
    const members = membersOf(results);
    const state = connectionIn(members.at(-1));
    this.#state = state ?? this.#state;
    return (state === undefined ? members : members.slice(0, -1)).map(outcomeOf);
  }
}
