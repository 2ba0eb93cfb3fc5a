/**
 * Sends one step of a golden table to a node and compares the response with rqlite's API.
 * Requests go verbatim over a socket, because `fetch` would add a content type and normalize the
 * path.
 */
import { deepStrictEqual, match, strictEqual } from "node:assert/strict";
import type { Step } from "./golden_table.ts";
import type { TestNode } from "../../support/process.ts";
import { type RawAnswer, sendRaw } from "../../support/raw_http.ts";

/** Sends a step to a node. @throws {AssertionError} if the response differs from the table. */
export async function checkStep(node: TestNode, step: Step): Promise<void> {
  compare(await send(node, step), step);
}

async function send(node: TestNode, step: Step): Promise<RawAnswer> {
  return await sendRaw({
    address: node.httpAddress,
    method: step.method,
    path: step.path,
    headers: step.contentType === undefined ? {} : { "Content-Type": step.contentType },
    ...(step.body === undefined ? {} : { body: step.body }),
  });
}

/** An `error`, and an `error_v2` with the same message. Most steps list only the first. */
const BOTH_ERRORS =
  /("error":("(?:[^"\\]|\\.)*")),"error_v2":\{"message":\2(?:,"sqlite":\{[^}]*\})?\}/g;

function compare(given: RawAnswer, step: Step): void {
  const isListed = String(step.answer).includes("error_v2") || step.path.includes("errors=");
  const answer = isListed ? given : { ...given, body: given.body.replaceAll(BOTH_ERRORS, "$1") };
  if (typeof step.answer === "string") {
    deepStrictEqual(
      { status: answer.status, body: answer.body },
      { status: step.status, body: step.answer },
    );
  } else {
    match(answer.body, step.answer);
    strictEqual(answer.status, step.status);
  }
  for (const [name, expected] of Object.entries(step.headers)) {
    const actual = answer.headers.get(name) ?? "";
    if (typeof expected === "string") strictEqual(actual, expected, name);
    else match(actual, expected, name);
  }
}
