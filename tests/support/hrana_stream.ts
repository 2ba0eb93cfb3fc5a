/** A libSQL stream to one node, over plain HTTP. */
import { doesNotMatch, strictEqual } from "node:assert/strict";
import type { TestNode } from "./process.ts";

/** Carries the baton from one pipeline to the next. */
export class HranaStream {
  readonly #url: string;
  #baton: string | null = null;

  constructor({ url }: Pick<TestNode, "url">) {
    this.#url = url;
  }

  /** Sends one pipeline. @returns its results as JSON, which may hold errors. */
  async send(requests: readonly object[]): Promise<string> {
    const body = JSON.stringify({ baton: this.#baton, requests });
    const response = await fetch(`${this.#url}/v2/pipeline`, { method: "POST", body });
    const text = await response.text();
    strictEqual(response.status, 200, text);
    const { baton, results } = JSON.parse(text);
    this.#baton = baton;
    return JSON.stringify(results);
  }

  /** Like `send`, with one request for each statement. */
  attempt(...statements: readonly string[]): Promise<string> {
    return this.send(statements.map((sql) => ({ type: "execute", stmt: { sql } })));
  }

  /** Runs statements that must succeed. @returns the first value of the last one, if any. */
  async run(...statements: readonly string[]): Promise<string | undefined> {
    const results = await this.attempt(...statements);
    doesNotMatch(results, /"type":"error"/);
    return JSON.parse(results).at(-1).response.result.rows[0]?.[0]?.value;
  }
}
