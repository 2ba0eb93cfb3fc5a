/** JSON for readers that split their input into lines. */

/** JSON allows these in strings, but Python's `splitlines` and Java's `Scanner` end a line there. */
const LINE_BREAKS = /[\u0085\u2028\u2029]/g;

/** The same JSON values, with no line break besides those that `json` has between them. */
export function escapeLineBreaks(json: string): string {
  return json.replace(
    LINE_BREAKS,
    (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`,
  );
}
