/**
 * GET /console/: a web page that runs SQL and shows the leader. Its files are in the executable.
 */
import script from "../console/app.js" with { type: "text" };
import page from "../console/index.html" with { type: "text" };
import sqlText from "../console/sql_text.js" with { type: "text" };
import style from "../console/style.css" with { type: "text" };
import type { Exchange } from "../exchange.ts";
import type { Responses } from "../response/responses.ts";

const SCRIPT_TYPE = "text/javascript; charset=utf-8";

/** Keyed by URL path. The paths are the same as rqlite's. */
const FILES = new Map([
  ["/console/", { text: page, contentType: "text/html; charset=utf-8" }],
  ["/console/static/css/style.css", { text: style, contentType: "text/css; charset=utf-8" }],
  ["/console/static/js/app.js", { text: script, contentType: SCRIPT_TYPE }],
  ["/console/static/js/sql_text.js", { text: sqlText, contentType: SCRIPT_TYPE }],
]);

/** The page may load only its own files and call only its own node, and must not be framed. */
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

/** Handles GET and HEAD. */
export function serveConsole({ path }: Exchange, responses: Responses): Response {
  const file = FILES.get(path);
  if (file === undefined) return responses.error({ status: 404, message: "404 page not found" });
  const response = responses.text(file.text, { contentType: file.contentType });
  response.headers.append("Content-Security-Policy", POLICY);
  response.headers.append("X-Content-Type-Options", "nosniff");
  // After an upgrade, the browser must not combine a new page with a cached script.
  response.headers.append("Cache-Control", "no-cache");
  return response;
}
