/** GET /activity and DELETE /activity/ID. Any node serves both for the whole cluster. */
import type { AdminPort } from "../shared/database_port.ts";
import type { Exchange } from "../shared/exchange.ts";
import { prettyJson } from "../response/pretty_json.ts";
import { JSON_TYPE, type Responses } from "../response/responses.ts";

export class ActivityEndpoints {
  readonly #admin: AdminPort;
  readonly #responses: Responses;

  constructor(options: { readonly admin: AdminPort; readonly responses: Responses }) {
    this.#admin = options.admin;
    this.#responses = options.responses;
  }

  async list({ options: { timeoutMs, pretty }, sender }: Exchange): Promise<Response> {
    const found = await this.#admin.activity({ timeoutMs, ...sender });
    const activity = found.activity.map((each) => ({
      id: each.id,
      node: each.node,
      database: each.database,
      user: each.user ?? null,
      client: each.address ?? null,
      kind: each.kind,
      state: each.state,
      age_seconds: each.ageMs / 1000,
      holds_lock: each.hasLock,
      waits_for: each.waitsFor ?? null,
      sql: each.sql,
    }));
    const { omittedCount: omitted, unreachable } = found;
    const text = JSON.stringify({ activity, omitted, unreachable });
    return this.#responses.json(pretty ? prettyJson(text) : text);
  }

  async cancel({ path, options: { timeoutMs }, sender }: Exchange): Promise<Response> {
    const id = path.slice("/activity/".length);
    const outcome = await this.#admin.cancelActivity(id, { timeoutMs, ...sender });
    if (outcome === undefined) {
      return this.#responses.error({
        status: 404,
        message: `Nothing with the id ${id} is running`,
      });
    }
    const status = outcome === "pending" ? 202 : 200;
    return this.#responses.text(JSON.stringify({ id, outcome }), {
      status,
      contentType: JSON_TYPE,
    });
  }
}
