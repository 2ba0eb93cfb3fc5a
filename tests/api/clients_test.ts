/**
 * Runs the examples of docs/clients.md as a reader would: install the published client in an empty
 * directory, save the program, run it against a new node, and compare its output with the page.
 * Needs the npm, PyPI and Go registries. An example is skipped if its toolchain is not installed.
 */
import { deepStrictEqual, ok, strictEqual } from "node:assert/strict";
import { readPage } from "../lint/readme_examples.ts";
import { startNode } from "../support/process.ts";

/** By language of the code block: a command that succeeds if the toolchain is installed. */
const TOOLCHAIN_CHECKS: Readonly<Record<string, string>> = {
  js: "node --version && npm --version",
  python: "python3 -m pip --version",
  go: "go version",
};

const COMMAND_MS_MAX = 300_000;

/** The install commands, the program (whose first line names its file), its command and output. */
const EXAMPLE =
  /```sh\n([^`]+)```\s+```(\w+)\n((?:\/\/|#) (\S+)\n[^]+?)```\s+`(.+)` prints:\s+```text\n([^`]+)```/;

interface ClientExample {
  readonly title: string;
  readonly install: string;
  readonly language: string;
  readonly program: string;
  readonly fileName: string;
  readonly command: string;
  readonly output: string;
}

function parseClientExamples(page: string): ClientExample[] {
  return page.split(/^## /m).flatMap((section) => {
    const match = EXAMPLE.exec(section);
    if (match === null) return [];
    const [, install = "", language = "", program = "", fileName = "", command = "", output = ""] =
      match;
    const title = section.slice(0, section.indexOf("\n"));
    return [{ title, install, language, program, fileName, command, output }];
  });
}

/** Returns the reason to skip examples in `language`, or undefined if they can run. */
function findMissingToolchain(language: string): string | undefined {
  const check = TOOLCHAIN_CHECKS[language];
  ok(check !== undefined, `no toolchain check for ${language}`);
  const { success } = new Deno.Command("sh", { args: ["-c", check], stdin: "null" }).outputSync();
  return success ? undefined : `"${check}" fails on this machine`;
}

/** Runs a script in `directory`, where packages are installed too, and returns its stdout. */
async function runScript(script: string, directory: string): Promise<string> {
  const { success, stdout, stderr } = await new Deno.Command("sh", {
    args: ["-ec", script],
    cwd: directory,
    env: {
      npm_config_prefix: directory,
      npm_config_audit: "false",
      PIP_TARGET: directory,
      GOMODCACHE: `${directory}/.modules`,
      // Go's module cache is read-only by default, and could not be removed.
      GOFLAGS: "-modcacherw",
    },
    stdin: "null",
    signal: AbortSignal.timeout(COMMAND_MS_MAX),
  }).output();
  const decoder = new TextDecoder();
  ok(success, `${script} failed:\n${decoder.decode(stdout)}${decoder.decode(stderr)}`);
  return decoder.decode(stdout);
}

const page = readPage("docs/clients.md");
const examples = parseClientExamples(page);

Deno.test("docs/clients.md: every program on the page is a tested example", () => {
  const languages = [...page.matchAll(/^```(?!sh$|text$)(\w+)$/gm)].map(([, name]) => name);
  deepStrictEqual(examples.map(({ language }) => language), languages);
  deepStrictEqual(new Set(languages), new Set(Object.keys(TOOLCHAIN_CHECKS)));
});

for (const { title, install, language, program, fileName, command, output } of examples) {
  const reason = findMissingToolchain(language);
  Deno.test({
    name: `docs/clients.md: ${title}${reason === undefined ? "" : ` (skipped: ${reason})`}`,
    ignore: reason !== undefined,
    fn: async () => {
      const directory = await Deno.makeTempDir({ prefix: "dust-client-" });
      try {
        await runScript(install, directory);
        await using node = await startNode();
        const { hostname, port } = new URL(node.url);
        const source = program.replaceAll("localhost", hostname).replaceAll("4001", port);
        await Deno.writeTextFile(`${directory}/${fileName}`, source);
        strictEqual(await runScript(command, directory), output);
      } finally {
        await Deno.remove(directory, { recursive: true });
      }
    },
  });
}
