/** Finds the word that a user probably meant. */

/** The closest of `known`, if it differs from `word` by at most one edit in three characters. */
export function closestWord(word: string, known: Iterable<string>): string | undefined {
  let closest: string | undefined;
  let editsMax = Math.min(Math.floor((word.length + 1) / 3), 3);
  for (const each of known) {
    if (Math.abs(each.length - word.length) > editsMax) continue;
    const edits = editDistance(word, each);
    if (edits > editsMax) continue;
    closest = each;
    editsMax = edits - 1;
  }
  return closest;
}

/** Levenshtein's distance, except that swapping two adjacent characters is one edit. */
function editDistance(left: string, right: string): number {
  let twoAbove: number[] = [];
  let above = Array.from({ length: right.length + 1 }, (_, at) => at);
  for (let row = 0; row < left.length; row++) {
    const costs = [row + 1];
    for (let at = 0; at < right.length; at++) {
      const replaced = (above[at] ?? 0) + (left[row] === right[at] ? 0 : 1);
      const isSwap = left[row] === right[at - 1] && left[row - 1] === right[at];
      const swapped = isSwap ? (twoAbove[at - 1] ?? 0) + 1 : Infinity;
      costs.push(Math.min(replaced, swapped, (above[at + 1] ?? 0) + 1, (costs[at] ?? 0) + 1));
    }
    [twoAbove, above] = [above, costs];
  }
  return above[right.length] ?? 0;
}
