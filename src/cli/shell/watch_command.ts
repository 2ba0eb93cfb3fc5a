/** `.watch`: prints the result of a live query whenever it changes. */
import { linesOf } from "../../base/formats/text_lines.ts";
import { CanceledError, ClientError } from "../../tools/client/client_error.ts";
import { elementsOf, memberOf, plainText } from "../../tools/client/exact_json.ts";
import { fetchOk, parseResponse } from "../../tools/client/responses.ts";
import { tableOf } from "./result_text.ts";
import type { ShellSession } from "./shell_session.ts";
import { errorOf } from "./sql_runner.ts";

/** Returns at Ctrl-C. @throws {ClientError} with the reason why the node has ended the stream. */
export async function watch(session: ShellSession, sql: string): Promise<void> {
  const into = async (content: ReadableStream<Uint8Array>): Promise<void> => {
    for await (const line of linesOf(content)) printResult(session, line);
  };
  const body = JSON.stringify([sql]);
  try {
    await fetchOk(session.client, { method: "POST", path: "db/live", body, unlimited: true, into });
  } catch (error) {
    if (!(error instanceof CanceledError)) throw error;
  }
}

function printResult(session: ShellSession, line: string): void {
  const message = parseResponse(line);
  const reason = errorOf(message);
  if (reason !== undefined) throw new ClientError(reason);
  const [result = null] = elementsOf(memberOf(message, "results"));
  session.print(`-- index ${plainText(memberOf(message, "index"))}\n`);
  const table = tableOf(result);
  if (table === undefined) session.print(`Error: ${errorOf(result)}\n`);
  else session.printTable(table);
}
