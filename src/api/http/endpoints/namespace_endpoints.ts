/** /v1/namespaces: libSQL's calls that manage databases, and a list. */
import { refusal } from "../../auth/token_claims.ts";
import { OperatingError } from "../../../base/errors/errors.ts";
import {
  type DatabaseSettings,
  DEFAULT_NAME,
  INITIAL_SETTINGS,
} from "../../../base/names/named_database.ts";
import { type CatalogClient, decodeBody } from "../../../command/request.ts";
import type { NamedDatabase } from "../../../node/ports/named_databases.ts";
import type { Entropy } from "../../../base/os/entropy.ts";
import type { DatabaseAccessOptions } from "../access/database_access.ts";
import type { Exchange } from "../shared/exchange.ts";
import { readDatabaseSettings, settingsJson } from "../request/database_settings.ts";
import { catalogKey } from "../request/idempotency_key.ts";
import { unknownNamespace } from "../request/namespace.ts";
import type { BodyReader } from "../request/request_body.ts";
import { adminErrorResponse } from "../response/error_response.ts";
import type { Responses } from "../response/responses.ts";
import { listNamespaces, type NamespaceListOptions } from "./namespace_list.ts";

const PATH = /^\/v1\/namespaces(?:\/([^/]+)(?:\/(create|config|stats)|\/(fork)\/([^/]+))?)?\/?$/;
const EPOCH_BYTES = 12;
const CHANGES: ReadonlySet<string> = new Set(["POST create", "POST fork", "POST config", "DELETE"]);

/** The body and the sender of a call. Both are empty if it changes nothing. */
interface Change {
  readonly body: string;
  readonly client: CatalogClient;
}

export interface NamespaceEndpointsOptions extends DatabaseAccessOptions, NamespaceListOptions {
  readonly responses: Responses;
  readonly bodies: BodyReader;
  readonly entropy: Entropy;
}

export class NamespaceEndpoints {
  readonly #options: NamespaceEndpointsOptions;

  constructor(options: NamespaceEndpointsOptions) {
    this.#options = options;
  }

  async handle(exchange: Exchange): Promise<Response> {
    const { responses } = this.#options;
    try {
      const result = await this.#run(exchange);
      return result instanceof Response ? result : responses.json(JSON.stringify(result));
    } catch (error) {
      if (!(error instanceof OperatingError) || error.code === "server_error") throw error;
      const { status, message } = adminErrorResponse(error);
      return responses.refusal(status, refusal(`NAMESPACE_${error.code.toUpperCase()}`, message));
    }
  }

  async #run(exchange: Exchange): Promise<object> {
    const { databases, responses } = this.#options;
    const [path, name, verb, fork, target = ""] = PATH.exec(exchange.path) ?? [];
    if (path === undefined) return responses.empty({ status: 404 });
    const call = `${exchange.request.method} ${verb ?? fork ?? ""}`.trim();
    if (name === undefined) {
      return call === "GET"
        ? await listNamespaces(exchange, this.#options)
        : responses.empty({ status: 405 });
    }
    const { body, client } = CHANGES.has(call)
      ? await this.#readChange(exchange, [call, name, target])
      : { body: "", client: {} };
    if (call === "POST create") {
      const settings = this.#newSettings(body, INITIAL_SETTINGS);
      return settingsJson(await databases.create({ name, settings, ...client }) ?? settings);
    }
    if (call === "DELETE" && name !== DEFAULT_NAME) {
      return await databases.drop(name, client)
        ? {}
        : responses.refusal(404, unknownNamespace(name));
    }
    const database = await (fork ? databases.latestWhenHealed(name) : databases.latest(name));
    if (database === undefined && name !== DEFAULT_NAME) {
      const earlier = await databases.recall(client);
      return earlier ? settingsJson(earlier) : responses.refusal(404, unknownNamespace(name));
    }
    if (call === "POST fork") {
      return await this.#fork(exchange, database, { name: target, body, client });
    }
    if (call === "GET stats") {
      return { storage_bytes_used: await databases.usedBytes(database?.id) };
    }
    if (database === undefined) {
      throw new OperatingError(
        "bad_request",
        "The default database has no settings, and cannot be dropped",
      );
    }
    if (call === "GET config") return settingsJson(database.settings);
    if (call === "POST config") {
      const settings = readDatabaseSettings(body, this.#newEpoch());
      const result = await databases.change(
        { kind: "configure_database", id: database.id, settings },
        client,
      );
      return settingsJson(result ?? { ...database.settings, ...settings });
    }
    return responses.empty({ status: 405 });
  }

  async #fork(
    exchange: Exchange,
    source: NamedDatabase | undefined,
    { name, body, client }: Change & { readonly name: string },
  ): Promise<object> {
    const { databases, users } = this.#options;
    if (await users?.allows(client.credentials, ["backup"], exchange.client, source) === false) {
      throw new OperatingError("unauthorized", "A fork needs the permission backup for its source");
    }
    const { sizeBytesMax, writeMsMax } = source?.settings ?? INITIAL_SETTINGS;
    const settings = this.#newSettings(body, {
      ...INITIAL_SETTINGS,
      sizeBytesMax,
      writeMsMax,
    });
    // It completes even if a proxy gives up on the response.
    const { signal } = new AbortController();
    return settingsJson(
      await databases.fork({ database: source?.id, name, settings, ...client, signal }) ?? settings,
    );
  }

  #newSettings(body: string, initial: typeof INITIAL_SETTINGS): DatabaseSettings {
    const epoch = this.#newEpoch();
    return { ...initial, ...readDatabaseSettings(body, epoch), epoch };
  }

  async #readChange({ request, sender }: Exchange, call: readonly string[]): Promise<Change> {
    const { bodies } = this.#options;
    const { text, sizeBytes } = await bodies.read(request);
    bodies.release(sizeBytes);
    const body = decodeBody(text);
    return { body, client: { ...sender, key: catalogKey(request, [...call, body]) } };
  }

  #newEpoch(): string {
    return this.#options.entropy.bytes(EPOCH_BYTES).toHex();
  }
}
