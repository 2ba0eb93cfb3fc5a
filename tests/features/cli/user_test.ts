/**
 * `dust user` as a process, with a pipe and with a terminal.
 */
import { deepStrictEqual, match, ok, strictEqual } from "node:assert/strict";
import { existsSync } from "node:fs";
import { compareSync, hashSync } from "bcryptjs";
import { shellWord } from "../../../src/base/messages/shell_word.ts";
import { testUnless } from "../../../src/base/testing/skip.ts";
import { dustCommand, newDustCommand, type Outcome } from "../../support/process.ts";
import { findMissingProgram } from "../../support/toolchains.ts";

const UTF8 = new TextEncoder();

class UsersFile implements Disposable {
  readonly folder = Deno.makeTempDirSync({ prefix: "dust-user-" });
  readonly path = `${this.folder}/users.json`;

  async run(input: string, ...args: readonly string[]): Promise<Outcome> {
    const process = newDustCommand({
      args: ["user", this.path, ...args],
      ...{ stdin: "piped", stdout: "piped", stderr: "piped" },
    }).spawn();
    await ReadableStream.from([UTF8.encode(input)]).pipeTo(process.stdin);
    const { code, stdout, stderr } = await process.output();
    const decoder = new TextDecoder();
    return { code, stdout: decoder.decode(stdout), stderr: decoder.decode(stderr) };
  }

  async change(input: string, ...args: readonly string[]): Promise<void> {
    const { code, stderr } = await this.run(input, ...args);
    deepStrictEqual({ code, stderr }, { code: 0, stderr: "" });
  }

  entries(): { username: string; password: string; perms: string[] }[] {
    return JSON.parse(Deno.readTextFileSync(this.path));
  }

  hasPassword(name: string, password: string): boolean {
    const entry = this.entries().find(({ username }) => username === name);
    return compareSync(password, entry?.password ?? "");
  }

  [Symbol.dispose](): void {
    Deno.removeSync(this.folder, { recursive: true });
  }
}

Deno.test("dust user creates a private file, and changes a password or permissions alone", async () => {
  using file = new UsersFile();
  await Promise.all([
    file.change(" pä ss\r\n", "app", "--perms", "query,execute"),
    file.change("", "*", "--perms", "ready"),
  ]);
  strictEqual(Number(Deno.statSync(file.path).mode) & 0o777, 0o600);
  ok(file.hasPassword("app", " pä ss"));
  const permissions = (): unknown =>
    Object.fromEntries(file.entries().map(({ username, perms }) => [username, perms]));
  await file.change("second", "app");
  deepStrictEqual(permissions(), { "*": ["ready"], app: ["query", "execute"] });
  await file.change("", "app", "--perms", "query", "--keep-password");
  deepStrictEqual(permissions(), { "*": ["ready"], app: ["query"] });
  ok(file.hasPassword("app", "second"));
});

Deno.test("dust user keeps other users, the cost, the owner, the mode and a link", async () => {
  using file = new UsersFile();
  const real = `${file.folder}/real.json`;
  const other = `{"username":"b","password":"${hashSync("x", 5)}","perms":[]}`;
  const own = '{"username":"node","password":"plain","perms":["join"]}';
  Deno.writeTextFileSync(real, `\ufeff[${own},\r\n${other}]`);
  Deno.chmodSync(real, 0o640);
  if (Deno.uid() === 0) Deno.chownSync(real, 1234, 4321);
  Deno.symlinkSync(real, file.path);
  const before = Deno.statSync(real);
  const { code, stderr } = await file.run("new\n", "node");
  strictEqual(code, 0);
  match(stderr, /^warning: A node with --join-as node needs the password in plain text/);
  const hash = `${file.entries()[0]?.password}`;
  match(hash, /^\$2b\$05\$/);
  strictEqual(
    Deno.readTextFileSync(real),
    `[\n  ${own.replace("plain", () => hash)},\n  ${other}\n]\n`,
  );
  const { uid, gid, mode, ino } = Deno.statSync(real);
  deepStrictEqual([uid, gid, mode], [before.uid, before.gid, before.mode]);
  ok(ino !== before.ino, "a node that starts meanwhile must not read half a file");
});

Deno.test("dust user leaves a file that it cannot read as it is, and quotes no password", async () => {
  using file = new UsersFile();
  for (
    const [content, reason] of [
      [UTF8.encode('[{"username": "a", "password": secret}]'), /invalid JSON/],
      [UTF8.encode('[{"username": "a", "password": "secret"}]'), /"perms" is missing/],
      [Uint8Array.of(0x5b, 0xeb, 0x5d), /not UTF-8/],
    ] as const
  ) {
    Deno.writeFileSync(file.path, content);
    const { code, stderr } = await file.run("secret", "app", "--perms", "all");
    strictEqual(code, 1);
    match(stderr, reason);
    ok(!stderr.includes("secret"));
    deepStrictEqual(Deno.readFileSync(file.path), content);
  }
});

Deno.test("dust user refuses unusable passwords and arguments", async () => {
  using file = new UsersFile();
  const all = ["app", "--perms", "all"];
  for (
    const [input, args, status, reason] of [
      ["\n", all, 1, /it is empty/],
      ["secret\nsecret\n", all, 1, /one line/],
      ["ä".repeat(37), all, 1, /at most 72 bytes/],
      ["secret", ["app"], 1, /a new user needs permissions/],
      ["secret", ["app", "--perms", "read"], 64, /Unknown permission "read"/],
      ["x", [...all, "secret"], 64, /the password is asked for/],
      ["x", ["app:secret", "--perms", "all"], 64, /no colon/],
    ] as const
  ) {
    const { code, stderr } = await file.run(input, ...args);
    strictEqual(code, status);
    match(stderr, reason);
    ok(!stderr.includes("secret") && !existsSync(file.path));
  }
});

/** Runs the command in a terminal, and types one answer at each prompt. */
async function atTerminal(path: string, answers: readonly string[]): Promise<Outcome> {
  const command = [...dustCommand(), "user", path, "app", "--perms", "all"];
  const process = new Deno.Command("script", {
    args: ["-qec", command.map(shellWord).join(" "), "/dev/null"],
    ...{ stdin: "piped", stdout: "piped" },
  }).spawn();
  const keyboard = process.stdin.getWriter();
  let [stdout, typed] = ["", 0];
  for await (const text of process.stdout.pipeThrough(new TextDecoderStream())) {
    stdout += text;
    if (/(for app|again): $/.test(stdout)) await keyboard.write(UTF8.encode(answers[typed++]));
  }
  await keyboard.close();
  return { code: (await process.status).code, stdout, stderr: "" };
}

Deno.test({
  ...testUnless(
    findMissingProgram("script --version"),
    "dust user asks twice at a terminal, without echo",
  ),
  fn: async () => {
    using file = new UsersFile();
    match((await atTerminal(file.path, ["secret\r", "secrte\r"])).stdout, /two entries differ/);
    strictEqual((await atTerminal(file.path, ["sec\x03"])).code, 130);
    ok(!existsSync(file.path));
    const { code, stdout } = await atTerminal(file.path, ["secreä\x7ft\r", "oops\x15secret\r"]);
    strictEqual(code, 0);
    ok(!stdout.includes("secre"), stdout);
    ok(file.hasPassword("app", "secret"));
  },
});
