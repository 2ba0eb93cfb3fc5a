/** The /boot endpoint. */
import { isDatabaseFile } from "../../../command/parsing/file_head.ts";
import type { AdminPort } from "../shared/database_port.ts";
import type { Counters } from "../shared/counters.ts";
import type { Exchange } from "../shared/exchange.ts";
import { fileContent } from "../request/load_content.ts";
import type { Responses } from "../response/responses.ts";
import type { Uploads } from "./uploads.ts";
import { EXPVAR } from "../../../base/telemetry/expvar.ts";

/** A shorter body gets rqlite's error `EOF`. */
const FILE_BYTES_MIN = 32;

export interface BootEndpointOptions {
  readonly admin: AdminPort;
  readonly responses: Responses;
  readonly counters: Counters;
  readonly uploads: Uploads;
}

/**
 * POST /boot replaces the database of a single-node cluster with the uploaded file. It is the same
 * load as that of /db/load, with rqlite's restriction and responses.
 */
export class BootEndpoint {
  readonly #options: BootEndpointOptions;

  constructor(options: BootEndpointOptions) {
    this.#options = options;
  }

  handle(exchange: Exchange): Promise<Response> {
    const { counters, responses, uploads } = this.#options;
    counters.add("boot");
    return uploads.serve(exchange, async (body, bodyBytes) => {
      if (body.head.length < FILE_BYTES_MIN) {
        return responses.error({ status: 503, message: "EOF" });
      }
      if (!isDatabaseFile(body.head)) {
        return responses.error({ status: 400, message: "invalid SQLite data" });
      }
      const message = await this.#notSingleNodeError(exchange);
      if (message !== undefined) return responses.error({ status: 503, message });
      await uploads.load(exchange, { kind: "file", ...fileContent(body, bodyBytes) });
      EXPVAR.store.num_boots += 1;
      return responses.empty({ status: 200 });
    });
  }

  /** Returns rqlite's error text if this is not a single-node cluster, otherwise undefined. */
  async #notSingleNodeError({ options: { timeoutMs } }: Exchange): Promise<string | undefined> {
    const { admin } = this.#options;
    if (await admin.leaderUrlFor(undefined, { timeoutMs }) !== undefined) {
      return "not leader";
    }
    const members = await admin.nodes({ timeoutMs, nonVoters: true });
    return members.length > 1 ? "not single-node" : undefined;
  }
}
