/**
 * Splits the test files between `deno task test` (the allow-list in lists.ts) and
 * `deno task test:long` (every other file), and orders each suite so that slow files start first.
 */

/** `quick` is `deno task test`, `long` is `deno task test:long`. */
export type Suite = "quick" | "long";

/** Paths from the repository root. An entry names one test file, or all those under a folder. */
export interface TestLists {
  /** The allow-list, in starting order: the first entry that matches a file decides its place. */
  readonly quick: readonly string[];
  /** Start first in the long suite, in this order, even if a folder of `quick` contains them. */
  readonly slow: readonly string[];
}

const ROOTS = ["src", "tests", "scripts"];

/** The names that `deno test` collects. */
const TEST_FILE = /(^|[/._])test\.([jt]sx?|m[jt]s)$|\/__tests__\/.*\.([jt]sx?|m[jt]s)$/;

/** All test files of the repository at `root`, as sorted relative paths. */
export function findTestFiles(root: string): string[] {
  const filesUnder = (folder: string): string[] =>
    [...Deno.readDirSync(`${root}/${folder}`)].flatMap(({ name, isDirectory }) =>
      isDirectory ? filesUnder(`${folder}/${name}`) : [`${folder}/${name}`]
    );
  return ROOTS.flatMap(filesUnder).filter((path) => TEST_FILE.test(path)).sort();
}

/**
 * Puts each of `files` into exactly one suite, in starting order.
 * @throws {Error} if an entry matches no file of its own suite.
 */
export function splitTestFiles(
  files: readonly string[],
  lists: TestLists,
): Record<Suite, string[]> {
  const slow = select(files, lists.slow);
  const others = files.filter((file) => !slow.includes(file));
  const quick = select(others, lists.quick);
  return { quick, long: [...slow, ...others.filter((file) => !quick.includes(file))] };
}

/** The files that `entries` name, in the order of the entries. @throws {Error} as above. */
export function select(files: readonly string[], entries: readonly string[]): string[] {
  const selected = entries.flatMap((entry) => {
    const matches = files.filter((file) => file === entry || file.startsWith(`${entry}/`));
    if (matches.length > 0) return matches;
    throw new Error(
      `${entry} in scripts/test_runner/lists.ts matches no test file, or is in both lists`,
    );
  });
  return [...new Set(selected)];
}
