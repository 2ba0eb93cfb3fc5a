import { deepStrictEqual, ok, strictEqual, throws } from "node:assert/strict";
import { FatalError } from "../../base/errors/errors.ts";
import { PERMISSIONS } from "./permission.ts";
import { parseUsers } from "./user_file.ts";

const HASH = "$2b$04$zVHmKQtGGQob.b/Nc7l9NO8UlrYcW05FiuCj/SxsFO/ZtiN9.mNzy";

/** Returns the error message without the leading file name. */
function refusal(text: string): string {
  let message = "";
  throws(() => parseUsers(text, "users.json"), (error) => {
    ok(error instanceof FatalError);
    strictEqual(error.exitStatus, 1);
    message = error.message;
    return true;
  });
  ok(message.startsWith("Cannot use users.json: "), message);
  ok(!message.includes("secret"), message);
  return message.slice("Cannot use users.json: ".length);
}

Deno.test("parseUsers() reads a file in rqlite's format", () => {
  const users = parseUsers(
    `[
      {"username": "bob", "password": "secret1", "perms": ["all"]},
      {"username": "mary", "password": "secret2", "perms": ["query", "backup", "join-read-replica"]},
      {"username": "eve", "password": "${HASH}", "perms": []},
      {"username": "*", "perms": ["status", "ready"]}
    ]`,
    "users.json",
  );
  deepStrictEqual(users.map(({ name, secret, permissions }) => [name, secret, [...permissions]]), [
    ["bob", { kind: "plain", password: "secret1" }, [
      ...PERMISSIONS.filter((each) => each !== "databases"),
      "dump",
    ]],
    [
      "mary",
      { kind: "plain", password: "secret2" },
      ["query", "backup", "join-read-replica", "dump", "join-read-only"],
    ],
    ["eve", { kind: "hash", hash: HASH }, []],
    ["*", { kind: "none" }, ["status", "ready"]],
  ]);
});

Deno.test("parseUsers() reports each error and its position, and never a password", () => {
  const entry = (members: string): string => `[{"username":"a","password":"secret",${members}}]`;
  const good = '{"username":"a","password":"secret","perms":["all"]}';
  const cases: readonly (readonly [text: string, says: string | RegExp])[] = [
    ["", "it is empty"],
    [" \n", "it is empty"],
    ["[]", "it defines no users, so every request would be refused"],
    ["{}", /^it must be a JSON array/],
    ["[7]", "entry 1 must be a JSON object"],
    [`[${good}`, "invalid JSON at line 1, column 54: unexpected end of JSON"],
    [
      '[{"username":"a","password":"secr',
      /^invalid JSON at line 1, column 29: .* no closing quote$/,
    ],
    [
      '[\n{"username":"a","password":secret}]',
      /^invalid JSON at line 2, column 28: expected a value/,
    ],
    [`[\n${good},\n]`, /^invalid JSON at line 2, column 53: remove the trailing comma/],
    [`[${good},${good}]`, 'entry 2: "a" is defined twice'],
    [entry('"perm":["all"]'), 'unknown key "perm" in entry 1; did you mean "perms"?'],
    [entry('"perms":"all"'), 'entry 1: user "a": "perms" is missing or not an array'],
    [
      entry('"perms":["al"]'),
      /^entry 1: user "a": unknown permission "al": valid permissions are all, exec/,
    ],
    [entry('"perms":[null]'), /^entry 1: user "a": unknown permission null/],
    [
      `[${good},{"password":"secret","perms":[]}]`,
      'entry 2: "username" is missing or not a string',
    ],
    ['[{"username":"a","perms":[]}]', 'entry 1: user "a": "password" is missing or not a string'],
    ['[{"username":"a","password":"","perms":[]}]', /^entry 1: user "a": "password" must have 1/],
    ['[{"username":"a:b","password":"secret","perms":[]}]', /^entry 1: "username" must have 1/],
    ['[{"username":"","password":"secret","perms":[]}]', /^entry 1: "username" must have 1/],
    [
      '[{"username":"*","password":"secret","perms":[]}]',
      /^entry 1: user "\*": this user stands for all clients and must not have a password/,
    ],
    [
      `[{"username":"a","password":"${HASH.replace("04", "31")}","perms":[]}]`,
      'entry 1: user "a": the bcrypt cost is 31, but must be 4 to 16',
    ],
  ];
  for (const [text, says] of cases) {
    const said = refusal(text);
    ok(typeof says === "string" ? said === says : says.test(said), `${text}: ${said}`);
  }
});
