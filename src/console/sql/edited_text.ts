/** A browser's text field turns every line ending into LF. This puts the original ones back. */
import { diffArrays } from "diff";

const LINE_ENDING = /\r\n?|\n/g;
/** Comparing takes quadratic time. Beyond this many changed lines, lines are matched by number. */
const CHANGED_LINES_MAX = 500;

/** `text` as a text field has it. */
export function withLineFeeds(text: string): string {
  return text.replace(LINE_ENDING, "\n");
}

/** Each line keeps the ending that it has in `original`. A new line gets the commonest one. */
export function withLineEndingsOf(original: string, edited: string): string {
  if (!original.includes("\r")) return edited;
  const endings = original.match(LINE_ENDING) ?? [];
  const usual = [...Map.groupBy(endings, (each) => each).values()]
    .reduce((most, each) => each.length > most.length ? each : most)[0];
  const lines = edited.split("\n");
  const origins = originsOf(lines, original.split(LINE_ENDING));
  return lines.reduce((text, line, at) => text + (endings[origins[at - 1] ?? -1] ?? usual) + line);
}

/** For each line, the number of the old line that it is or replaces; -1 for an inserted one. */
function originsOf(lines: string[], oldLines: string[]): readonly number[] {
  const changes = diffArrays(oldLines, lines, { maxEditLength: CHANGED_LINES_MAX });
  if (changes === undefined) return [...lines.keys()];
  let next = 0;
  let replacedCount = 0;
  return changes.flatMap(({ added, removed, count, value }) => {
    const [from, known] = added ? [next - replacedCount, replacedCount] : [next, count];
    replacedCount = removed ? count : 0;
    if (!added) next += count;
    return removed ? [] : value.map((_, at) => at < known ? from + at : -1);
  });
}
