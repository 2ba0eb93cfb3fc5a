/** Follows from the SQL text alone where a transaction begins and ends. No I/O. */

/** A transaction control statement. `name` is that of a savepoint, in lower case. */
export type Control =
  | { readonly kind: "begin" | "commit" | "rollback" }
  | { readonly kind: "savepoint" | "release" | "rollback to"; readonly name: string };

const COMMENT = /--.*|\/\*[^]*?(?:\*\/|$)/g;
/** A word or a quoted name. A bound on doubled quotes protects the stack. */
const NAME = /(?:"[^"]*"?){1,100}|(?:'[^']*'?){1,100}|(?:`[^`]*`?){1,100}|\[[^\]]*\]?|[^\s;"'`[]+/g;

/** @param sql one statement that starts with its first keyword. */
export function controlOf(sql: string): Control | undefined {
  const keyword = /^(?:begin|commit|end|rollback|savepoint|release)\b/i.exec(sql)?.[0]
    .toLowerCase();
  if (keyword === undefined) return undefined;
  if (keyword === "begin") return { kind: "begin" };
  if (keyword === "commit" || keyword === "end") return { kind: "commit" };
  const code = sql.replace(COMMENT, " ").toLowerCase();
  const last = code.match(NAME)?.at(-1) ?? "";
  const name = /^["'`[]/.test(last) ? last.slice(1, -1) : last;
  if (keyword === "savepoint" || keyword === "release") return { kind: keyword, name };
  return /\bto\b/.test(code) ? { kind: "rollback to", name } : { kind: "rollback" };
}

/** The open transaction and savepoints, outermost first. BEGIN is null. Empty in autocommit mode. */
export type Scope = readonly (string | null)[];

/** The scope after a statement has succeeded. */
export function scopeAfter(scope: Scope, control: Control | undefined): Scope {
  switch (control?.kind) {
    case undefined:
      return scope;
    case "begin":
      return scope.length === 0 ? [null] : scope;
    case "commit":
    case "rollback":
      return [];
    case "savepoint":
      return [...scope, control.name];
    case "release":
    case "rollback to": {
      const at = scope.lastIndexOf(control.name);
      return at < 0 ? scope : scope.slice(0, control.kind === "release" ? at : at + 1);
    }
  }
}
