/** Sizes for people to read. */

const UNITS = ["B", "kB", "MB", "GB", "TB"];

export function sizeText(bytes: number): string {
  const power = UNITS.findLastIndex((_, each) => bytes >= 1000 ** each);
  return power <= 0 ? `${bytes} B` : `${(bytes / 1000 ** power).toFixed(1)} ${UNITS[power]}`;
}
