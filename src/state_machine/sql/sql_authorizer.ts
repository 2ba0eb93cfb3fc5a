/**
 * The authorizer: an allow-list of actions that SQLite consults while it compiles a statement
 * (faults S7, S22 to S24, S26 to S28). It denies all access to system tables (Q7), restricts writes
 * to planner statistics (A6), and denies temporary objects, attached files and settings that would
 * affect other clients' statements.
 *
 * It also classifies statements where the text alone is not enough: pragmas, and transaction
 * control, which never reaches SQLite (one commit per entry, A2).
 */
import { APPLY_VERSION } from "../../command/command_format.ts";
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
  HELD_VALUES,
  LOCAL_MODULES,
  PRAGMA_RULES,
  type PragmaRule,
  pragmaRules,
} from "./sql_policy.ts";

/** The name prefix of Dust's system tables, in lower case. */
export const SYSTEM_TABLE_PREFIX = "sqlite_dust";

const STATISTICS_PREFIX = "sqlite_stat";
/** Matches the internal savepoints of writer/savepoints.ts. */
const INTERNAL_SAVEPOINT = /^dust_/i;
const OFF = /^(?:0|off|no|false)$/i;
/** The prefix of table-valued pragma functions. */
const PRAGMA_PREFIX = "pragma_";

/** A transaction control statement such as BEGIN or COMMIT, as parsed by SQLite. */
export interface Control {
  readonly verb: "begin" | "commit" | "rollback" | "savepoint" | "release" | "rollback_to";
  /** The savepoint's name; empty for other statements. */
  readonly name: string;
}

/** A pragma; `value` is undefined when none was given. */
export interface Pragma {
  readonly name: string;
  readonly value: string | undefined;
}

const SCHEMA_TABLES: ReadonlySet<string> = new Set(["sqlite_master", "sqlite_schema"]);
/** Statements that can store what they read. ALTER and the like read the schema only internally. */
const STORING_KEYWORDS: ReadonlySet<string> = new Set([...DML_KEYWORDS, "CREATE"]);

/** One per connection. */
export class SqlAuthorizer {
  /** Set while an internal statement runs, which bypasses all checks. */
  isTrusted = false;
  /** Selects the policy (apply versions, F3). Set through `SqlSession.useApplyVersion`. */
  applyVersion = APPLY_VERSION;
  /** The first keyword of the SQL being compiled, or being run, since SQLite may recompile it. */
  keyword: () => string = () => "";
  /**
   * Set while a client's statement is compiled. At other times the SQL is a virtual table's own.
   */
  isCompiling = false;
  /** Set while a VACUUM runs, which attaches a nameless database. */
  isVacuum = false;
  /** Whether the statement compiled last writes statistics. Cleared by the caller. */
  touchesStatistics = false;
  /** Set if the statement compiled last is of this kind. Cleared by the caller. */
  control: Control | undefined;
  pragma: Pragma | undefined;
  readonly #isWriter: boolean;
  /**
   * The rule for functions and modules that the policy does not list. In the pinned build they come
   * from an extension; otherwise they come from a different SQLite version.
   */
  readonly #unlistedRule: FunctionRule;

  /** Installs itself as the authorizer of `connection`. */
  constructor(connection: Connection, options: { readonly isWriter: boolean }) {
    this.#isWriter = options.isWriter;
    this.#unlistedRule = connection.library.isPinned ? "allow" : "refuse";
    setAuthorizer(connection, (request) => this.isTrusted ? "allow" : this.#decide(request));
  }

  #decide(request: AuthorizationRequest): Authorization {
    const { action } = request;
    // Allow VACUUM's internal statements, provided that the database it attaches has no file name.
    if (this.isVacuum) {
      return action === Action.ATTACH && request.first !== "" ? "deny" : "allow";
    }
    const isRead = action === Action.READ || action === Action.SELECT || action === Action.FUNCTION;
    if (!isRead && request.database === "temp") return this.#temporary(request);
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
    if (name.startsWith(SYSTEM_TABLE_PREFIX)) return "deny";
    if (this.#isWriter && column.toLowerCase() === "rootpage" && SCHEMA_TABLES.has(name)) {
      return STORING_KEYWORDS.has(this.keyword()) ? "deny" : "allow";
    }
    const pragma = name.startsWith(PRAGMA_PREFIX) ? name.substring(PRAGMA_PREFIX.length) : "";
    // Any other table with this prefix belongs to a client.
    if (PRAGMA_RULES.has(pragma)) {
      const rule = this.#pragmaRule(pragma);
      return rule === "refuse" || rule === "set" ? "deny" : "allow";
    }
    return this.#isWriter && LOCAL_MODULES.has(name) ? "deny" : "allow";
  }

  /**
   * Temporary objects are denied, but ALTER TABLE also updates the temp schema when it renames, and
   * clients check whether a table exists there.
   */
  #temporary(request: AuthorizationRequest): Authorization {
    const { action, first } = request;
    if (action === Action.PRAGMA && !this.#isWriter) return this.#pragma(request);
    const isRename = action === Action.UPDATE && first === "sqlite_temp_master" &&
      this.keyword() === "ALTER";
    return isRename ? "allow" : "deny";
  }

  #change(request: AuthorizationRequest): Authorization {
    const name = (request.first ?? "").toLowerCase();
    if (name.startsWith(SYSTEM_TABLE_PREFIX)) return "deny";
    if (!name.startsWith(STATISTICS_PREFIX)) return "allow";
    // Dumps write statistics and the planner uses them, so treat this as a schema change (planner
    // statistics, A6; schema reload, Q5). Deny it in triggers, which could also fire from
    // statements that were cached before the trigger existed.
    this.touchesStatistics = true;
    return request.accessor === undefined ? "allow" : "deny";
  }

  #function(name: string): Authorization {
    const rule = functionRule(name) ?? this.#unlistedRule;
    // Forbidden functions are overridden to raise an error; load_extension() raises its own.
    if (rule === "local") return this.#isWriter ? "deny" : "allow";
    return rule === "refuse" && name !== "load_extension" ? "deny" : "allow";
  }

  #module(name: string): Authorization {
    const known = name.toLowerCase();
    if (ALLOWED_MODULES.has(known)) return "allow";
    const isLocal = LOCAL_MODULES.has(known) || known.startsWith(PRAGMA_PREFIX);
    return isLocal || this.#unlistedRule === "refuse" ? "deny" : "allow";
  }

  #pragma(request: AuthorizationRequest): Authorization {
    const name = (request.first ?? "").toLowerCase();
    const value = request.second;
    // Not from a client: FTS5 checks whether another connection has changed the file.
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
      case "same":
        if (value === undefined) return "allow";
        return (HELD_VALUES.get(name) ?? OFF).test(value) ? "ignore" : "deny";
      case "set":
        return value === undefined ? "deny" : "ignore";
      case "ignore":
        return value === undefined ? "allow" : "ignore";
      case "skip":
        return "ignore";
      case "refuse":
        return "deny";
    }
  }

  #pragmaRule(name: string): PragmaRule {
    // SQLite does not know this pragma and would ignore it. The writer implements it.
    if (name === EMPTYING_PRAGMA) return this.#isWriter ? "get" : "refuse";
    const rules = pragmaRules(name, this.applyVersion);
    return this.#isWriter ? rules.write : rules.read;
  }

  #control(request: AuthorizationRequest): Authorization {
    const verb = request.first;
    const isTransaction = request.action === Action.TRANSACTION;
    // Not from a client: an extension's function could end the batch's transaction or a savepoint.
    if (!this.isCompiling && (isTransaction || INTERNAL_SAVEPOINT.test(request.second ?? ""))) {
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
  return name.toLowerCase().startsWith(SYSTEM_TABLE_PREFIX);
}
