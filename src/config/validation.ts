/**
 * Cross-flag validation for `dust serve`. Each rule is a function that returns an error message or
 * undefined. All rules run before anything is opened. The type of a single flag is checked by its
 * own `parse` (flag.ts).
 */
import { type Address, isUnspecified } from "./address.ts";
import type { FlagValues } from "./flag_parser.ts";
import type { SERVE_FLAGS } from "./serve_flags.ts";

/** The input of every rule. */
export interface RuleInput {
  readonly values: FlagValues<typeof SERVE_FLAGS>;
  readonly given: ReadonlySet<string>;
  readonly addresses: Addresses;
}

/** A node's four addresses. Advertised addresses default to the listen addresses. */
export interface Addresses {
  readonly http: Address;
  readonly httpAdvertised: Address;
  readonly raft: Address;
  readonly raftAdvertised: Address;
}

type Rule = (input: RuleInput) => string | undefined;

/** Valid values of -disco-mode. */
export const DISCOVERY_MODES = ["consul-kv", "etcd-kv", "dns", "dns-srv"] as const;

export type DiscoveryMode = typeof DISCOVERY_MODES[number];

const DISCOVERY_KEY = /^[^/](.*[^/])?$/;
const NODE_ID_LENGTH_MAX = 255;
// deno-lint-ignore no-control-regex -- the pattern exists to reject control characters.
const CONTROL = /[\x00-\x1f\x7f]/;

const RULES: readonly Rule[] = [
  checkNodeId,
  checkAddresses,
  (input) => checkPair(input, "http-cert", "http-key"),
  (input) => checkPair(input, "node-cert", "node-key"),
  (input) => checkPair(input, "otlp-cert", "otlp-key"),
  (input) => checkNeeds(input, "http-verify-common-name", "http-verify-client"),
  ({ values }) =>
    values["http-verify-client"] && values["http-cert"] === ""
      ? "Flag -http-verify-client needs -http-cert"
      : undefined,
  (input) => checkNeeds(input, "node-verify-common-name", "node-verify-client"),
  checkPeerTls,
  checkJoin,
  ({ values }) =>
    values["join-as"] !== "" && values.auth === ""
      ? "Flag -join-as needs -auth, the file that contains the user's password"
      : undefined,
  ({ values }) =>
    values["no-auth"] && (values.auth !== "" || values["auth-jwt-key-file"] !== "")
      ? "Flag -no-auth cannot be used with -auth or -auth-jwt-key-file"
      : undefined,
  ({ values }) =>
    values["http-allow-host"].every((name) => /^(\*|(\*\.)?[\w-]+(\.[\w-]+)*)$/.test(name))
      ? undefined
      : "Flag -http-allow-host takes host names without a scheme or port, such as db.example.com",
  ({ values }) =>
    /^(|\*|[a-z][a-z\d+.-]*:\/\/([\w.-]+|\[[\da-f:.]+\])(:\d+)?)$/i.test(
        values["http-allow-origin"],
      )
      ? undefined
      : "Flag -http-allow-origin takes * or one origin without a path, such as https://app.example",
  ({ values }) =>
    values["query-log"] !== "" && values["slow-query-time"] > 0
      ? "Flags -query-log and -slow-query-time cannot be used together"
      : undefined,
  checkDiscovery,
  checkReaping,
  checkTimeouts,
  ({ values }) =>
    values["raft-non-voter"] && values["cdc-config"] !== ""
      ? "Flag -cdc-config cannot be used with -raft-non-voter"
      : undefined,
];

/** Returns the error message of the first violated rule, or undefined if all pass. */
export function firstValidationError(input: RuleInput): string | undefined {
  for (const rule of RULES) {
    const message = rule(input);
    if (message !== undefined) return message;
  }
  return undefined;
}

function checkNodeId({ values }: RuleInput): string | undefined {
  const id = values["node-id"];
  if (id.length > NODE_ID_LENGTH_MAX) {
    return `Node id is too long: ${id.length} characters, ${NODE_ID_LENGTH_MAX} at most`;
  }
  if (CONTROL.test(id)) return "Node id must not contain control characters";
  return undefined;
}

function checkAddresses({ addresses }: RuleInput): string | undefined {
  const { http, httpAdvertised, raft, raftAdvertised } = addresses;
  if (http.text === raft.text) {
    return `HTTP and Raft addresses must differ: both are ${http.text}`;
  }
  if (httpAdvertised.text === raftAdvertised.text) {
    return `Advertised HTTP and Raft addresses must differ: both are ${httpAdvertised.text}`;
  }
  for (const [flag, address] of [["http", httpAdvertised], ["raft", raftAdvertised]] as const) {
    if (isUnspecified(address)) {
      return `Advertised address ${address.text} is a wildcard address: ` +
        `set a reachable host with -${flag}-adv-addr`;
    }
  }
  return undefined;
}

function checkPair(
  { values }: RuleInput,
  certificate: "http-cert" | "node-cert" | "otlp-cert",
  key: "http-key" | "node-key" | "otlp-key",
): string | undefined {
  if ((values[certificate] === "") === (values[key] === "")) return undefined;
  return `Flags -${certificate} and -${key} must be set together`;
}

function checkNeeds(
  { values }: RuleInput,
  name: "http-verify-common-name" | "node-verify-common-name",
  needed: "http-verify-client" | "node-verify-client",
): string | undefined {
  return values[name] !== "" && !values[needed] ? `Flag -${name} needs -${needed}` : undefined;
}

/** Without a certificate there is no TLS, so these flags would be silently ignored. */
function checkPeerTls({ values }: RuleInput): string | undefined {
  if (values["node-cert"] !== "") return undefined;
  const flags = ["node-ca-cert", "node-verify-client", "node-verify-server-name"] as const;
  const flag = flags.find((name) => Boolean(values[name]));
  return flag === undefined ? undefined : `Flag -${flag} needs -node-cert`;
}

/** A join address needs only a colon, as in rqlited: `http://nonsense` passes. */
function checkJoin({ values, addresses }: RuleInput): string | undefined {
  const join = values.join;
  const expect = values["bootstrap-expect"];
  if (values["raft-non-voter"] && expect > 0) {
    return "Flag -bootstrap-expect cannot be used with -raft-non-voter";
  }
  const malformed = join.find((address) => !address.includes(":"));
  if (malformed !== undefined) return `Join address ${malformed} must be host:port`;
  const own = addresses.raftAdvertised.text;
  if (expect === 0 && join.length > 0 && join.every((address) => address === own)) {
    return `Node cannot join itself: ${own} is its own Raft address`;
  }
  if (join.length > 0 && expect === 0 && values["auto-restore"] !== "") {
    return "Flags -join and -auto-restore cannot be used together";
  }
  return undefined;
}

function checkDiscovery({ values }: RuleInput): string | undefined {
  const mode = values["disco-mode"];
  if (mode === "") return undefined;
  if (!DISCOVERY_MODES.some((each) => each === mode)) {
    return `Unknown discovery mode ${JSON.stringify(mode)}: it must be one of ` +
      DISCOVERY_MODES.join(", ");
  }
  if (values.join.length > 0) return "Flags -join and -disco-mode cannot be used together";
  const expects = values["bootstrap-expect"] > 0;
  const isDns = mode === "dns" || mode === "dns-srv";
  if (!isDns && expects) return `Flag -bootstrap-expect cannot be used with discovery mode ${mode}`;
  if (!isDns && !DISCOVERY_KEY.test(values["disco-key"])) {
    return "Flag -disco-key must not be empty, or begin or end with a slash";
  }
  if (isDns && !expects && !values["raft-non-voter"]) {
    return `Discovery mode ${mode} needs -bootstrap-expect`;
  }
  return undefined;
}

function checkReaping({ values, given }: RuleInput): string | undefined {
  const names = ["raft-reap-node-timeout", "raft-reap-read-only-node-timeout"] as const;
  const zero = names.find((name) => given.has(name) && values[name] === 0);
  return zero === undefined ? undefined : `Flag -${zero} must be greater than 0`;
}

/**
 * Applies the bounds of rqlited's Raft library. -raft-election-timeout is checked only when set:
 * Dust ignores it, so users should not have to raise it along with the heartbeat timeout.
 */
function checkTimeouts({ values, given }: RuleInput): string | undefined {
  const heartbeat = values["raft-heartbeat-timeout"];
  if (given.has("raft-election-timeout") && values["raft-election-timeout"] < heartbeat) {
    return "Flag -raft-election-timeout must not be less than -raft-heartbeat-timeout";
  }
  if (values["raft-leader-lease-timeout"] > heartbeat) {
    return "Flag -raft-leader-lease-timeout must not be greater than -raft-heartbeat-timeout";
  }
  return undefined;
}
