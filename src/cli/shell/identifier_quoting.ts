/** Converts between the name of a table or column and its spelling in SQL. */

/** The list of `sqlite3_keyword_name`. The shell runs without libsqlite3, so it has a copy. */
const KEYWORDS: ReadonlySet<string> = new Set(
  `abort action add after all alter always analyze and as asc attach autoincrement before begin
  between by cascade case cast check collate column commit conflict constraint create cross
  current current_date current_time current_timestamp database default deferrable deferred
  delete desc detach distinct do drop each else end escape except exclude exclusive exists
  explain fail filter first following for foreign from full generated glob group groups having
  if ignore immediate in index indexed initially inner insert instead intersect into is isnull
  join key last left like limit match materialized natural no not nothing notnull null nulls
  of offset on or order others outer over partition plan pragma preceding primary query raise
  range recursive references regexp reindex release rename replace restrict returning right
  rollback row rows savepoint select set table temp temporary then ties to transaction trigger
  unbounded union unique update using vacuum values view virtual when where window with
  without`.split(/\s+/),
);

const BARE_NAME = /^[a-z_\u0080-\uffff][\w$\u0080-\uffff]*$/i;

/** @param opening `"`, a backtick or `[`. By default, only a name that needs quotes gets them. */
export function quoteIdentifier(name: string, opening = ""): string {
  if (opening === "" && BARE_NAME.test(name) && !KEYWORDS.has(name.toLowerCase())) return name;
  // Brackets have no escape for a closing bracket.
  if (opening === "[" && !name.includes("]")) return `[${name}]`;
  const quote = opening === "`" ? "`" : '"';
  return quote + name.replaceAll(quote, quote + quote) + quote;
}

/** Returns the opening quote of an identifier; "" if it is bare. */
export function openingQuote(identifier: string): string {
  return /^["`[]/.exec(identifier)?.[0] ?? "";
}

/** Returns the name that an identifier spells. Its closing quote may be missing. */
export function unquoteIdentifier(identifier: string): string {
  const quote = openingQuote(identifier);
  if (quote === "") return identifier;
  if (quote === "[") return identifier.slice(1).replace(/\]$/, "");
  return identifier.slice(1).replace(new RegExp(`${quote}(${quote}?)`, "g"), "$1");
}
