/**
 * The gRPC health service (grpc.health.v1) on the peer port. A client can check or watch whether
 * this node is serving. It is open to any client that can connect and reveals nothing else.
 *
 * node/upkeep/status/node_report.ts decides the status; proto/health.proto defines the messages.
 */
import type * as Grpc from "@grpc/grpc-js";
import { Buffer } from "node:buffer";
import {
  HealthCheckRequest,
  HealthCheckResponse,
  HealthCheckResponse_ServingStatus as Status,
} from "../generated/health.ts";
import { HEALTH_WATCHERS_MAX } from "../limits.ts";

/** The known service names. The empty name stands for the node as a whole. */
const SERVICES: ReadonlySet<string> = new Set(["", "dust.v1.Peer"]);

const STATUS_NOT_FOUND = 5;
const STATUS_RESOURCE_EXHAUSTED = 8;

type Check = Grpc.ServerUnaryCall<HealthCheckRequest, HealthCheckResponse>;
type Watch = Grpc.ServerWritableStream<HealthCheckRequest, HealthCheckResponse>;

/** Serialization shared by both methods. */
const CODEC = {
  requestStream: false,
  requestSerialize: (request: HealthCheckRequest): Buffer =>
    Buffer.from(HealthCheckRequest.encode(request).finish()),
  requestDeserialize: (bytes: Buffer): HealthCheckRequest => HealthCheckRequest.decode(bytes),
  responseSerialize: (response: HealthCheckResponse): Buffer =>
    Buffer.from(HealthCheckResponse.encode(response).finish()),
  responseDeserialize: (bytes: Buffer): HealthCheckResponse => HealthCheckResponse.decode(bytes),
} as const;

/** For `grpc.Server.addService`, with `HealthService.handlers`. */
export const HEALTH_DEFINITION = {
  check: { ...CODEC, path: "/grpc.health.v1.Health/Check", responseStream: false },
  watch: { ...CODEC, path: "/grpc.health.v1.Health/Watch", responseStream: true },
} as const satisfies Grpc.ServiceDefinition;

/** Reports NOT_SERVING until `setServing` changes the status. */
export class HealthService {
  readonly #watchers = new Set<Watch>();
  #isServing = false;

  /** Updates the status and notifies watchers of a change. */
  setServing({ isServing }: { readonly isServing: boolean }): void {
    if (isServing === this.#isServing) return;
    this.#isServing = isServing;
    for (const call of this.#watchers) call.write({ status: this.#status(call.request.service) });
  }

  /** The method implementations. */
  readonly handlers: Grpc.UntypedServiceImplementation = {
    check: (call: Check, answer: Grpc.sendUnaryData<HealthCheckResponse>): void => {
      const status = this.#status(call.request.service);
      if (status === Status.SERVICE_UNKNOWN) {
        answer({ code: STATUS_NOT_FOUND, details: "Unknown service" });
        return;
      }
      answer(null, { status });
    },
    watch: (call: Watch): void => {
      if (this.#watchers.size >= HEALTH_WATCHERS_MAX) {
        const details = `Too many health watchers: the limit is ${HEALTH_WATCHERS_MAX}`;
        call.emit("error", { code: STATUS_RESOURCE_EXHAUSTED, details });
        return;
      }
      this.#watchers.add(call);
      call.on("cancelled", () => this.#watchers.delete(call));
      call.on("close", () => this.#watchers.delete(call));
      call.write({ status: this.#status(call.request.service) });
    },
  };

  #status(service: string): Status {
    if (!SERVICES.has(service)) return Status.SERVICE_UNKNOWN;
    return this.#isServing ? Status.SERVING : Status.NOT_SERVING;
  }
}
