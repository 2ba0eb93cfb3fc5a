/**
 * The examples in README.md and docs/. In a ```console block, a line `$ COMMAND` is followed by the
 * command's output. The examples of a page run in order against one new node, in an empty directory.
 * Commands that need anything else belong in a ```sh block, which is not run.
 * `deno run -A tests/lint/readme_examples.ts` writes the actual outputs into the pages, and
 * readme_test.ts compares them.
 */
import { startNode } from "../support/process.ts";

export interface ReadmeExample {
  /** The command, with continuation lines joined. */
  readonly command: string;
  /** Zero-based line range of the output in the page: `[outputFrom, outputTo)`. */
  readonly outputFrom: number;
  readonly outputTo: number;
  readonly expected: string;
}

/** The node's address in the pages. It is replaced by the address of the test node. */
const PAGE_ADDRESS = "localhost:4001";
export const PROJECT = new URL("../../", import.meta.url);

/** Every page of the manual, relative to the project root. */
export const PAGES: readonly string[] = [
  "README.md",
  ...["docs", "docs/contributing"].flatMap((folder) =>
    Array.from(Deno.readDirSync(new URL(folder, PROJECT)), ({ name }) => `${folder}/${name}`)
  ).filter((path) => path.endsWith(".md"))
    .sort(),
];

/** The pages that have examples. */
export const EXAMPLE_PAGES: readonly string[] = PAGES
  .filter((page) => parseExamples(readPage(page)).length > 0);

export function readPage(page: string): string {
  return Deno.readTextFileSync(new URL(page, PROJECT));
}

export function parseExamples(text: string): ReadmeExample[] {
  const lines = text.split("\n");
  const examples: ReadmeExample[] = [];
  let inside = false;
  for (let at = 0; at < lines.length; at++) {
    const line = lines[at] ?? "";
    if (line.startsWith("```")) inside = line === "```console";
    if (!inside || !line.startsWith("$ ")) continue;
    let command = line.slice(2);
    while (command.endsWith("\\")) {
      at += 1;
      command = command.slice(0, -1) + (lines[at] ?? "").trimStart();
    }
    const outputFrom = at + 1;
    let outputTo = outputFrom;
    while (!/^(\$ |```)/.test(lines[outputTo] ?? "```")) outputTo += 1;
    const expected = lines.slice(outputFrom, outputTo).join("\n").trim();
    examples.push({ command, outputFrom, outputTo, expected });
    at = outputTo - 1;
  }
  return examples;
}

/** Runs the commands with `sh` against a new node, and returns the stdout and stderr of each. */
export async function runExamples(examples: readonly ReadmeExample[]): Promise<string[]> {
  await using node = await startNode();
  const cwd = await Deno.makeTempDir({ prefix: "dust-examples-" });
  try {
    const outputs: string[] = [];
    for (const { command } of examples) {
      const args = ["-c", command.replaceAll(PAGE_ADDRESS, node.httpAddress)];
      const { stdout, stderr } = await new Deno.Command("sh", { args, cwd, stdin: "null" })
        .output();
      const text = new TextDecoder().decode(stdout) + new TextDecoder().decode(stderr);
      outputs.push(text.trim().replaceAll("\r\n", "\n").replaceAll(node.httpAddress, PAGE_ADDRESS));
    }
    return outputs;
  } finally {
    await Deno.remove(cwd, { recursive: true });
  }
}

async function updateOutputs(page: string): Promise<void> {
  const text = readPage(page);
  const examples = parseExamples(text);
  const outputs = await runExamples(examples);
  const lines = text.split("\n");
  for (const [at, { outputFrom, outputTo }] of [...examples.entries()].reverse()) {
    const output = outputs[at] ?? "";
    lines.splice(outputFrom, outputTo - outputFrom, ...(output === "" ? [] : output.split("\n")));
  }
  Deno.writeTextFileSync(new URL(page, PROJECT), lines.join("\n"));
}

if (import.meta.main) {
  for (const page of EXAMPLE_PAGES) await updateOutputs(page);
}
