/** /console/: the files of the web console (src/console/), and what it must know of its user. */
import { parseAuthorization } from "../../auth/credentials.ts";
import { PERMISSIONS } from "../../auth/permission.ts";
import type { Users } from "../../auth/users.ts";
import { DEFAULT_NAME } from "../../../base/names/named_database.ts";
import { embeddedPath } from "../../../base/os/deno_embedded_files.ts";
import type { AdminPort } from "../shared/database_port.ts";
import type { ClientRequest, Exchange } from "../shared/exchange.ts";
import { isAboutData } from "../shared/permissions.ts";
import type { Responses } from "../response/responses.ts";

/** The page may load only its own files and call only its own node, and must not be framed. */
const POLICY = [
  "default-src 'none'",
  "script-src 'self'",
  // CodeMirror adds its styles to the page.
  "style-src 'self' 'unsafe-inline'",
  "connect-src 'self'",
  "img-src data:",
  "base-uri 'none'",
  "form-action 'none'",
  "frame-ancestors 'none'",
].join("; ");

/** Relative, so that a redirect from `/` or `/console` keeps the path prefix of a proxy. */
export const CONSOLE_LOCATION = "console/";

/** A path that can neither name another host nor end an HTML attribute. */
const PLAIN_PATH = /^\/\w[\w./~-]*$/;

export interface ConsoleOptions {
  readonly admin: Pick<AdminPort, "nodeId" | "isRemoved" | "readiness">;
  readonly responses: Responses;
  readonly users: Users | undefined;
  readonly version: string;
}

/**
 * Where `/` redirects to. A relative location would lose the prefix if a proxy maps `/dust`, without
 * a slash, to `/`. Proxies that do so, such as Traefik, name the prefix in a header.
 */
export function consoleLocation({ headers }: ClientRequest): string {
  const prefix = headers.get("x-forwarded-prefix") ?? "";
  if (!PLAIN_PATH.test(prefix)) return CONSOLE_LOCATION;
  return `${prefix}${prefix.endsWith("/") ? "" : "/"}${CONSOLE_LOCATION}`;
}

/** Handles GET and HEAD. */
export async function serveConsole(exchange: Exchange, options: ConsoleOptions): Promise<Response> {
  const { path, sender, client } = exchange;
  const { responses, users } = options;
  if (path === "/console-session") return await session(exchange, options);
  if (path === "/console-sign-in") {
    // The 401 makes the browser ask for a name and password.
    const isUser = sender !== undefined &&
      await users?.hasValidCredentials(sender.credentials, client);
    return responses.empty({ status: isUser === true || users === undefined ? 200 : 401 });
  }
  const file = (await loadFiles()).CONSOLE_FILES.get(path);
  if (file === undefined) return responses.error({ status: 404, message: "404 page not found" });
  const response = responses.text(file.text, { contentType: file.contentType });
  response.headers.append("Content-Security-Policy", POLICY);
  response.headers.append("X-Content-Type-Options", "nosniff");
  // After an upgrade, the browser must not combine a new page with a cached script.
  response.headers.append("Cache-Control", "no-cache");
  return response;
}

/** The page asks for nothing that its user may not do: a 401 would open the browser's login box. */
async function session(
  { sender, client, databaseName }: Exchange,
  { admin, responses, users, version }: ConsoleOptions,
): Promise<Response> {
  const isUser = sender !== undefined &&
    await users?.hasValidCredentials(sender.credentials, client) === true;
  const credentials = isUser ? sender.credentials : undefined;
  const name = databaseName ?? users?.homeOf(credentials) ?? DEFAULT_NAME;
  const database = name === DEFAULT_NAME ? undefined : { name };
  const permissions: string[] = [];
  for (const each of PERMISSIONS) {
    const scope = isAboutData([each]) ? database : undefined;
    if (await users?.allows(credentials, [each], client, scope) ?? true) permissions.push(each);
  }
  const { state } = await admin.readiness({ sync: false, timeoutMs: 0 });
  const may_sign_in = users !== undefined && !isUser;
  return responses.json(
    JSON.stringify({
      node: admin.nodeId,
      version,
      state: admin.isRemoved ? "removed" : state,
      permissions,
      may_sign_in,
      user: parseAuthorization(credentials)?.name,
      database: database?.name,
    }),
  );
}

function loadFiles(): Promise<typeof import("../console/console_files.ts")> {
  const embedded = embeddedPath("console_files.ts");
  return embedded === undefined
    ? import("../console/console_files.ts")
    : import(`file://${embedded}`);
}
