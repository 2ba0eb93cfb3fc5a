/**
 * A `SharedKey` in etcd, over its v3 gRPC API (proto/etcd.proto).
 */
import { assert } from "../../base/errors/assert.ts";
import { callUnary, GrpcCallError, type GrpcServer } from "../../transport/grpc/unary_call.ts";
import {
  AuthenticateRequest,
  AuthenticateResponse,
  Compare_CompareTarget,
  RangeRequest,
  RangeResponse,
  TxnRequest,
  TxnResponse,
} from "./generated/etcd.ts";
import { RESPONSE_MS_MAX, type SharedKey, type SharedValue } from "./shared_key.ts";

/** The addresses of etcd and the credentials for it. */
export interface EtcdSettings {
  /** The etcd members. At least one. */
  readonly endpoints: readonly GrpcServer[];
  /** Undefined for no authentication. */
  readonly login: AuthenticateRequest | undefined;
}

interface Call {
  readonly method: "KV/Range" | "KV/Txn" | "Auth/Authenticate";
  readonly request: Uint8Array;
}

export class EtcdKey implements SharedKey {
  readonly place: string;
  readonly #key: Uint8Array;
  readonly #login: EtcdSettings["login"];
  /** The endpoint that responded last comes first. */
  #endpoints: readonly GrpcServer[];
  /** The token from the last authentication. */
  #token = "";

  constructor(key: string, { endpoints, login }: EtcdSettings) {
    assert(endpoints.length > 0, "EtcdKey: no endpoints");
    this.place = `${key} in etcd`;
    this.#key = new TextEncoder().encode(key);
    this.#endpoints = endpoints;
    this.#login = login;
  }

  async read(): Promise<SharedValue | undefined> {
    const request = RangeRequest.encode({ key: this.#key }).finish();
    const [found] = RangeResponse.decode(await this.#call({ method: "KV/Range", request })).kvs;
    return found && { text: new TextDecoder().decode(found.value), revision: found.modRevision };
  }

  async replace(before: SharedValue | undefined, text: string): Promise<boolean> {
    const key = this.#key;
    const request = TxnRequest.encode({
      // A missing key has mod_revision 0.
      compare: [{ key, target: Compare_CompareTarget.MOD, modRevision: before?.revision ?? "0" }],
      success: [{ requestPut: { key, value: new TextEncoder().encode(text) } }],
    }).finish();
    return TxnResponse.decode(await this.#call({ method: "KV/Txn", request })).succeeded;
  }

  /** Tries the endpoints in order until one succeeds. */
  async #call(call: Call): Promise<Uint8Array> {
    const failures: string[] = [];
    for (const endpoint of this.#endpoints) {
      try {
        const response = await this.#callAt(endpoint, call);
        this.#endpoints = [endpoint, ...this.#endpoints.filter((each) => each !== endpoint)];
        return response;
      } catch (error) {
        if (!(error instanceof GrpcCallError)) throw error;
        failures.push(error.message);
      }
    }
    throw new Error(failures.join("; "));
  }

  /** Authenticates and retries after any refusal, which also covers an expired token. */
  async #callAt(endpoint: GrpcServer, call: Call): Promise<Uint8Array> {
    try {
      return await this.#request(endpoint, call);
    } catch (error) {
      const isRefusal = error instanceof GrpcCallError && !error.isUnavailable;
      if (!isRefusal || this.#login === undefined) throw error;
    }
    this.#token = "";
    const request = AuthenticateRequest.encode(this.#login).finish();
    const response = await this.#request(endpoint, { method: "Auth/Authenticate", request });
    this.#token = AuthenticateResponse.decode(response).token;
    return await this.#request(endpoint, call);
  }

  #request(endpoint: GrpcServer, { method, request }: Call): Promise<Uint8Array> {
    const metadata = this.#token === "" ? {} : { token: this.#token };
    const path = `/etcdserverpb.${method}`;
    return callUnary(endpoint, { path, request, metadata, timeoutMs: RESPONSE_MS_MAX });
  }
}
