/**
 * The examples in README.md and docs/. In a ```console block, a line `$ COMMAND` is followed by the
 * command's output. The examples of a page run in order against one new node, in an empty directory.
 * Commands that need anything else belong in a ```sh block, which is not run.
 * `deno run -A tests/lint/readme_examples.ts` writes the actual outputs into the pages, and
 * readme_test.ts compares them.
 */
import { shellWord } from "../../src/base/messages/shell_word.ts";
import { TemporaryFolder } from "../../src/sqlite/testing/fixtures.ts";
import { dustCommand, startNode } from "../support/process.ts";
import { untilRestorable } from "../support/stored_history.ts";

export interface ReadmeExample {
  /** The command, with continuation lines joined. */
  readonly command: string;
  /** Zero-based line range of the output in the page: `[outputFrom, outputTo)`. */
  readonly outputFrom: number;
  readonly outputTo: number;
  readonly expected: string;
  /** Set if its block names a history. */
  readonly hasHistory?: true;
}

/** The node's address in the pages. It is replaced by the address of the test node. */
const PAGE_ADDRESS = "localhost:4001";
/** A block that names this folder runs against a node of its own with a history. */
const PAGE_HISTORY = "/mnt/history";
/** These stand for the write that `dust history` lists, and for its undo. */
const [PAGE_INDEX, PAGE_TIME, PAGE_UNDO] = ["48211", "2026-03-02T14:07:31Z", "48213"];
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
  let [inside, hasHistory] = [false, false];
  for (let at = 0; at < lines.length; at++) {
    const line = lines[at] ?? "";
    if (line.startsWith("```")) inside = line === "```console";
    if (line === "```console") {
      hasHistory = lines.slice(at, lines.indexOf("```", at)).join().includes(PAGE_HISTORY);
    }
    if (!inside || !line.startsWith("$ ")) continue;
    let command = line.slice(2);
    while (command.endsWith("\\")) {
      at += 1;
      command = command.slice(0, -1) + (lines[at] ?? "").trimStart();
    }
    const outputFrom = at + 1;
    let outputTo = outputFrom;
    while (!/^(\$ |```)/.test(lines[outputTo] ?? "```")) outputTo += 1;
    const expected = lines.slice(outputFrom, outputTo).join("\n").trimEnd();
    examples.push({ command, outputFrom, outputTo, expected, ...hasHistory && { hasHistory } });
    at = outputTo - 1;
  }
  return examples;
}

/** Runs the commands with `sh` against a new node, and returns the stdout and stderr of each. */
export async function runExamples(examples: readonly ReadmeExample[]): Promise<string[]> {
  const outputs: string[] = [];
  for (const [hasHistory, group] of Map.groupBy(examples, (each) => each.hasHistory === true)) {
    const texts = await runOnNode(group, { hasHistory });
    for (const [at, example] of group.entries()) {
      outputs[examples.indexOf(example)] = `${texts[at]}`;
    }
  }
  return outputs;
}

async function runOnNode(
  examples: readonly ReadmeExample[],
  { hasHistory }: { readonly hasHistory: boolean },
): Promise<string[]> {
  using folder = new TemporaryFolder();
  const source = folder.file("history");
  await using node = await startNode({ flags: hasHistory ? ["--history", source] : [] });
  if (hasHistory) await untilRestorable({ node }, { source, index: 0 });
  const options = { cwd: folder.path, env: { DUST_HOST: node.url }, stdin: "null" } as const;
  const outputs: string[] = [];
  let index = PAGE_INDEX;
  for (const { command } of examples) {
    // A reader takes longer than the history's interval.
    if (hasHistory) await (await fetch(`${node.url}/history/flush`, { method: "POST" })).text();
    const line = command.replace(PAGE_INDEX, index).replace(PAGE_HISTORY, source)
      .replaceAll(PAGE_ADDRESS, node.httpAddress).replace(
        /^dust/,
        dustCommand().map(shellWord).join(" "),
      );
    const { stdout, stderr } = await new Deno.Command("sh", { ...options, args: ["-c", line] })
      .output();
    const text = new TextDecoder().decode(stdout) + new TextDecoder().decode(stderr);
    const listed = /^ +(\d+) {2}\S+Z/m;
    index = listed.exec(text)?.[1] ?? index;
    outputs.push(
      text.replace(listed, `  ${PAGE_INDEX}  ${PAGE_TIME}`).replace(
        `Write ${index}:`,
        `Write ${PAGE_INDEX}:`,
      )
        .replace(/(?<=Undone, by write )\d+/, PAGE_UNDO)
        .trimEnd().replaceAll("\r\n", "\n").replaceAll(node.httpAddress, PAGE_ADDRESS),
    );
  }
  return outputs;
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
