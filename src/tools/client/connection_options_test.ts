import { deepStrictEqual, ok } from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { suggestedCommand } from "../../base/messages/suggested_command.ts";
import { parseConfig } from "../../config/config.ts";
import { environmentName, parseFlags } from "../../config/flag_parser.ts";
import { commandTarget, CONNECTION_FLAGS, connectionOptions } from "./connection_options.ts";

function optionsOf(argv: readonly string[], environment = {}) {
  const parsed = parseFlags(CONNECTION_FLAGS, { argv });
  ok(parsed.kind !== "help" && parsed.kind !== "wrong");
  const options = connectionOptions({ ...parsed, environment });
  ok(typeof options !== "string", `${options}`);
  return options;
}

Deno.test("commandTarget() gives the same connection through a shell, without the variables", () => {
  const cases = [
    optionsOf([]),
    optionsOf(["-s", "https", "-i", "--db", "default"]),
    optionsOf(["-H", "::1", "-p", "80", "-a", "b:1,c:2", "-P", "/api"]),
    optionsOf(["-c", "my ca.pem", "-d", "$cert", "-k", "it's.key"], { RQLITE_HOST: "https://a" }),
    optionsOf([], { DUST_HOST: "https://a:443/api/d/acme/" }),
  ];
  for (const options of cases) {
    const line = suggestedCommand("restore", commandTarget(options));
    const words = execFileSync("sh", ["-c", `printf '%s\\n' ${line}`], { encoding: "utf8" });
    deepStrictEqual(optionsOf(words.trimEnd().split("\n").slice(2)), options);
  }
});

Deno.test("Each connection flag has a variable, over which it wins", () => {
  const environment = {
    ...{ DUST_HOST: "a", DUST_PORT: "1", DUST_SCHEME: "https", DUST_PREFIX: "/api", DUST_DB: "x" },
    ...{ DUST_ALTERNATIVES: "b:2", DUST_USER: "u:p", DUST_HTTP_TIMEOUT: "2s", DUST_INSECURE: "1" },
    ...{ DUST_CA_CERT: "ca", DUST_CLIENT_CERT: "cert", DUST_CLIENT_KEY: "key" },
  };
  const variables = Object.keys(CONNECTION_FLAGS).map((name) => environmentName(name));
  deepStrictEqual(Object.keys(environment).sort(), variables.sort());
  const expected = {
    ...{ origins: ["https://a:1", "https://b:2"], isNodeImplied: false, prefix: "/api/d/x/" },
    ...{ authorization: `Basic ${btoa("u:p")}`, timeoutMs: 2_000, isUnverified: true },
    ...{ caFile: "ca", certificateFile: "cert", keyFile: "key" },
  };
  deepStrictEqual(optionsOf([], environment), expected);
  deepStrictEqual(optionsOf(["-H", "c", "--db", "y", "-i=false", "-c", "other"], environment), {
    ...expected,
    ...{ origins: ["https://c:1"], prefix: "/api/d/y/", isUnverified: false, caFile: "other" },
  });
  deepStrictEqual(optionsOf([], { DUST_PORT: "tcp://10.0.0.1:4001" }), optionsOf([]));
  const node = parseConfig({ argv: ["data"], environment });
  ok(node.kind === "run" && !JSON.stringify(node).includes("is unknown"));
});
