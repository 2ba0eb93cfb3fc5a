/**
 * GET /console/: a page for people, which runs SQL and shows who leads. Its files are part of the program.
 */
import script from "../console/app.js" with { type: "text" };
import page from "../console/index.html" with { type: "text" };
import sqlText from "../console/sql_text.js" with { type: "text" };
import style from "../console/style.css" with { type: "text" };
import type { Exchange } from "../exchange.ts";
import type { Responses } from "../response/responses.ts";

const SCRIPT_TYPE = "text/javascript; charset=utf-8";

/** By their paths, which are rqlite's. */
const FILES = new Map([
  ["/console/", { text: page, contentType: "text/html; charset=utf-8" }],
  ["/console/static/css/style.css", { text: style, contentType: "text/css; charset=utf-8" }],
  ["/console/static/js/app.js", { text: script, contentType: SCRIPT_TYPE }],
  ["/console/static/js/sql_text.js", { text: sqlText, contentType: SCRIPT_TYPE }],
]);

/** What the page may do: load its own files, and speak to its own node; nobody may show it within another page. */
const POLICY = [
  "default-src 'none'",
  "script-src 'self'",
  "style-src 'self'",
  "connect-src 'self'",
  "img-src data:",
  "base-uri 'none'",
  "form-action 'none'",
  "frame-ancestors 'none'",
].join("; ");

/** Answers GET and HEAD. */
export function serveConsole({ path }: Exchange, responses: Responses): Response {
  const file = FILES.get(path);
  if (file === undefined) return responses.error({ status: 404, message: "404 page not found" });
  const response = responses.text(file.text, { contentType: file.contentType });
  response.headers.append("Content-Security-Policy", POLICY);
  response.headers.append("X-Content-Type-Options", "nosniff");
  // After an upgrade the page and its script belong together.
  response.headers.append("Cache-Control", "no-cache");
  return response;
}
