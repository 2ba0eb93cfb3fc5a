/** A write that the user or the browser may send again after a lost response, and that runs once. */
import { UNCOUNTED } from "../../base/sql_text/shape.ts";
import { newIdempotencyKey, NoResponse, transfer } from "./http.ts";

type Upload = Pick<Parameters<typeof transfer>[1], "onProgress"> & { readonly upload: Blob };

interface StatementResult {
  readonly rows_affected?: number;
  readonly error?: string;
}

export class Write {
  /** It stays until the node has reported an outcome. */
  #key = newIdempotencyKey();

  /** Runs one statement. @returns how many rows it has changed. @throws {Error} */
  async execute(sql: string): Promise<number> {
    // Foreign keys are on for the console's queries, but may be off by default for this route.
    const json = JSON.stringify(["PRAGMA foreign_keys=ON", UNCOUNTED + sql]);
    const upload = new Blob([json], { type: "application/json" });
    return (await this.post("/db/execute", { upload })).at(-1)?.rows_affected ?? 0;
  }

  /** Uploads SQL or a database file. @throws {Error} also for an SQL error, which has status 200. */
  async post(path: string, options: Upload): Promise<readonly StatementResult[]> {
    const headers = { "idempotency-key": this.#key };
    const response = await transfer(path, { ...options, headers }).catch((error) => {
      if (!(error instanceof NoResponse)) throw error;
      throw new Error(`${error.message}, so this may have run. Try again: it runs only once`);
    });
    const body: { error?: string; results: StatementResult[] } = JSON.parse(await response.text());
    if (body.error !== undefined) throw new Error(body.error);
    this.#key = newIdempotencyKey();
    const error = body.results.find((result) => result.error !== undefined)?.error;
    if (error !== undefined) throw new Error(error);
    return body.results;
  }
}
