/** What src/api/subscriptions gives to a client's endpoint. */
import type { Message as StreamMessage } from "../../command/subscription.ts";

/**
 * One client's stream of changes or results. It buffers no messages: a client that reads slowly
 * gets them later.
 */
export interface Subscription {
  /** The cluster's id, if a client must pass it with an index to resume the stream. */
  readonly requiredCluster?: string | undefined;
  /** Waits for the next message. @throws {OperatingError} with the reason why the stream ends. */
  next(): Promise<StreamMessage>;
  /** May be called at any time, and repeatedly. */
  close(): void;
}
