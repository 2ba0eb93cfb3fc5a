/**
 * The allow-list of actions, asked by SQLite while it compiles a statement (faults S7, S22 to S24,
 * S26 to S28; rules A6, Q7). Tables of ours cannot be touched at all, temporary objects, attached
 * files and settings that would change the meaning of other people's statements do not exist.
 *
 * Besides, it reports what a statement is where the text alone would not tell: transaction control,
 * which never reaches SQLite (rule A2), and pragmas.
 */
import {
  Action,
  type Authorization,
  type AuthorizationRequest,
  setAuthorizer,
} from "../../sqlite/hooks/authorizer.ts";
import type { Connection } from "../../sqlite/connection.ts";
import { DML_KEYWORDS } from "./sql_keyword.ts";
import {
  actionRule,
  ALLOWED_MODULES,
  EMPTYING_PRAGMA,
  type FunctionRule,
  functionRule,
  LOCAL_MODULES,
  PRAGMA_RULES,
  type PragmaRule,
  pragmaRules,
} from "./sql_policy.ts";

/** What the tables of ours are called, in lower case. */
export const OWN_PREFIX = "sqlite_dust";

const STATISTICS_PREFIX = "sqlite_stat";
/** Of writer/savepoints.ts. */
const OWN_SAVEPOINT = /^dust_/i;
const OFF = /^(?:0|off|no|false)$/i;
/** Tables that show what a pragma says. */
const PRAGMA_PREFIX = "pragma_";

/** BEGIN, COMMIT and the like, as SQLite understood them. */
export interface Control {
  readonly verb: "begin" | "commit" | "rollback" | "savepoint" | "release" | "rollback_to";
  /** Of a savepoint; empty for the others. */
  readonly name: string;
}

/** A pragma; `value` is undefined when none was given. */
export interface Pragma {
  readonly name: string;
  readonly value: string | undefined;
}

const SCHEMA_TABLES: ReadonlySet<string> = new Set(["sqlite_master", "sqlite_schema"]);
/** What could store what it reads; ALTER and the like read the schema for their own ends. */
const STORING_KEYWORDS: ReadonlySet<string> = new Set([...DML_KEYWORDS, "CREATE"]);

/** One per connection. */
export class SqlAuthorizer {
  /** Statements of our own are not asked about while this is set. */
  isTrusted = false;
  /** First word of the SQL that is being compiled, or run, when SQLite may compile it anew. */
  keyword: () => string = () => "";
  /** Set while a client's statement is compiled; otherwise virtual tables compile their own SQL. */
  isCompiling = false;
  /** Set while a VACUUM runs, which attaches a nameless database. */
  isVacuum = false;
  /** Whether the statement compiled last writes statistics. Cleared by the caller. */
  touchesStatistics = false;
  /** What the statement compiled last is, if it is one of these. Cleared by the caller. */
  control: Control | undefined;
  pragma: Pragma | undefined;
  readonly #isWriter: boolean;
  /** For what the pinned build does not have: there it is of an extension, elsewhere of another version. */
  readonly #foreignRule: FunctionRule;

  /** Decides about `connection` from now on. */
  constructor(connection: Connection, options: { readonly isWriter: boolean }) {
    this.#isWriter = options.isWriter;
    this.#foreignRule = connection.library.isPinned ? "allow" : "refuse";
    setAuthorizer(connection, (request) => this.isTrusted ? "allow" : this.#decide(request));
  }

  #decide(request: AuthorizationRequest): Authorization {
    const { action } = request;
    // What VACUUM does inside is its own business, as long as the file that it attaches is nameless.
    if (this.isVacuum) {
      return action === Action.ATTACH && request.first !== "" ? "deny" : "allow";
    }
    const isLook = action === Action.READ || action === Action.SELECT || action === Action.FUNCTION;
    if (!isLook && request.database === "temp") return this.#temporary(request);
    switch (action) {
      case Action.READ:
        return this.#read(request.first ?? "", request.second ?? "");
      case Action.INSERT:
      case Action.UPDATE:
      case Action.DELETE:
        return this.#change(request);
      case Action.FUNCTION:
        return this.#function(request.second ?? "");
      case Action.PRAGMA:
        return this.#pragma(request);
      case Action.TRANSACTION:
      case Action.SAVEPOINT:
        return this.#control(request);
      case Action.CREATE_VTABLE:
        return this.#module(request.second ?? "");
      default:
        if (actionRule(action) !== "allow") return "deny";
        return isOwn(request.first ?? "") || isOwn(request.second ?? "") ? "deny" : "allow";
    }
  }

  #read(table: string, column: string): Authorization {
    const name = table.toLowerCase();
    if (name.startsWith(OWN_PREFIX)) return "deny";
    if (this.#isWriter && column.toLowerCase() === "rootpage" && SCHEMA_TABLES.has(name)) {
      return STORING_KEYWORDS.has(this.keyword()) ? "deny" : "allow";
    }
    const pragma = name.startsWith(PRAGMA_PREFIX) ? name.substring(PRAGMA_PREFIX.length) : "";
    // Any other table whose name begins like this is a client's own.
    if (PRAGMA_RULES.has(pragma)) return this.#pragmaRule(pragma) === "refuse" ? "deny" : "allow";
    return this.#isWriter && LOCAL_MODULES.has(name) ? "deny" : "allow";
  }

  /** Nothing temporary exists, but ALTER TABLE renames there too, and clients look whether a table does. */
  #temporary(request: AuthorizationRequest): Authorization {
    const { action, first } = request;
    if (action === Action.PRAGMA && !this.#isWriter) return this.#pragma(request);
    const isRename = action === Action.UPDATE && first === "sqlite_temp_master" &&
      this.keyword() === "ALTER";
    return isRename ? "allow" : "deny";
  }

  #change(request: AuthorizationRequest): Authorization {
    const name = (request.first ?? "").toLowerCase();
    if (name.startsWith(OWN_PREFIX)) return "deny";
    if (!name.startsWith(STATISTICS_PREFIX)) return "allow";
    // Dumps write them, and the planner goes by them: like a change of the schema (rules A6, Q5). A trigger would do
    // so in statements that are kept from before it was there.
    this.touchesStatistics = true;
    return request.accessor === undefined ? "allow" : "deny";
  }

  #function(name: string): Authorization {
    const rule = functionRule(name) ?? this.#foreignRule;
    // Refused ones are overridden by functions that say so; load_extension() says it by itself.
    if (rule === "local") return this.#isWriter ? "deny" : "allow";
    return rule === "refuse" && name !== "load_extension" ? "deny" : "allow";
  }

  #module(name: string): Authorization {
    const known = name.toLowerCase();
    if (ALLOWED_MODULES.has(known)) return "allow";
    const isLocal = LOCAL_MODULES.has(known) || known.startsWith(PRAGMA_PREFIX);
    return isLocal || this.#foreignRule === "refuse" ? "deny" : "allow";
  }

  #pragma(request: AuthorizationRequest): Authorization {
    const name = (request.first ?? "").toLowerCase();
    const value = request.second;
    // Not a client's: FTS5 asks whether another connection has changed the file.
    if (!this.isCompiling && name === "data_version") return "allow";
    this.pragma = { name, value };
    switch (this.#pragmaRule(name)) {
      case "any":
        return "allow";
      case "get":
        return value === undefined ? "allow" : "deny";
      case "off":
        if (value === undefined) return "allow";
        return OFF.test(value) ? "ignore" : "deny";
      case "ignore":
        return value === undefined ? "allow" : "ignore";
      case "skip":
        return "ignore";
      case "refuse":
        return "deny";
    }
  }

  #pragmaRule(name: string): PragmaRule {
    // SQLite has none of this name, and would do nothing: the writer's own code carries it out.
    if (name === EMPTYING_PRAGMA) return this.#isWriter ? "get" : "refuse";
    const rules = pragmaRules(name);
    return this.#isWriter ? rules.write : rules.read;
  }

  #control(request: AuthorizationRequest): Authorization {
    const verb = request.first;
    const isTransaction = request.action === Action.TRANSACTION;
    // Not a client's: an extension's function would end the transaction in which entries are applied, or a part of it.
    if (!this.isCompiling && (isTransaction || OWN_SAVEPOINT.test(request.second ?? ""))) {
      return "deny";
    }
    if (isTransaction) {
      const verbs = { BEGIN: "begin", COMMIT: "commit", ROLLBACK: "rollback" } as const;
      this.control = { verb: verbs[verb as keyof typeof verbs], name: "" };
    } else {
      const verbs = { BEGIN: "savepoint", RELEASE: "release", ROLLBACK: "rollback_to" } as const;
      this.control = { verb: verbs[verb as keyof typeof verbs], name: request.second ?? "" };
    }
    return "allow";
  }
}

function isOwn(name: string): boolean {
  return name.toLowerCase().startsWith(OWN_PREFIX);
}
