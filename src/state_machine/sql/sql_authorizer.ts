/**
 * The authorizer: an allow-list of actions that SQLite consults while it compiles a statement
 * (faults S7, S22 to S24, S26 to S28). It denies all access to system tables (Q7), restricts writes
 * to planner statistics (A6), and denies attached files and settings that would affect other
 * clients' statements. It notes the use of temporary objects, which must end with their entry.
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
  TABLE_LIST_PRAGMA,
} from "../shared/determinism/sql_policy.ts";
import { applyRulesOf } from "../shared/determinism/apply_rules.ts";

/** The name prefix of Dust's system tables, in lower case. */
export const SYSTEM_TABLE_PREFIX = "sqlite_dust";

const STATISTICS_PREFIX = "sqlite_stat";
/** Matches the internal savepoints of writer/entries/savepoints.ts. */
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

export type AssignedColumn = readonly [table: string, column: string];

const SCHEMA_TABLES: ReadonlySet<string> = new Set(["sqlite_master", "sqlite_schema"]);
/** Statements that can store what they read. ALTER and the like read the schema only internally. */
const STORING_KEYWORDS: ReadonlySet<string> = new Set([...DML_KEYWORDS, "CREATE"]);

const TEMPORARY_SCHEMA = "sqlite_temp_master";
const TEMPORARY_ACTIONS: ReadonlySet<number> = new Set(
  Object.entries(Action).filter(([name]) => name.includes("_TEMP_")).map(([, action]) => action),
);

/** A table or view that is really created also updates its row in the schema table. */
const BEFORE_EXISTENCE_CHECK: ReadonlySet<number> = new Set([
  Action.INSERT,
  Action.CREATE_TABLE,
  Action.CREATE_VIEW,
]);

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
  /**
   * Whether SQLite has asked about more than it does before it finds that the object of a CREATE
   * exists. Cleared by the caller.
   */
  isPastExistenceCheck = false;
  /** Whether the statement compiled last creates a temporary object. Cleared by the caller. */
  createsTemporary = false;
  /** Whether the statement compiled last reads `table_list`. Cleared by the caller. */
  listsTables = false;
  /** Whether the statement compiled last calls `changes()`, outside its triggers. Cleared by the caller. */
  readsChanges = false;
  /** Receives the tables that a statement, its triggers and its cascades write, in lower case. */
  writtenTables = new Set<string>();
  /** Receives the columns that a statement and its triggers assign with SET. Replaced by the caller. */
  assignedColumns: AssignedColumn[] = [];
  /** Set once a statement may have changed the temporary database. Cleared when that is closed. */
  hasUsedTemporary = false;
  /** Set while the writer runs a query that stays out of the log, and so may read node-local values. */
  allowsLocal = false;
  /** Whether `allowsLocal` has let something pass. Cleared by the caller. */
  hasUsedLocal = false;
  /** Set if the statement compiled last is of this kind. Cleared by the caller. */
  control: Control | undefined;
  pragma: Pragma | undefined;
  /** The name of the pragma that was denied last. Cleared by the caller. */
  deniedPragma: string | undefined;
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
    this.isPastExistenceCheck ||= request.database !== "main" ||
      !BEFORE_EXISTENCE_CHECK.has(action);
    const isRead = action === Action.READ || action === Action.SELECT || action === Action.FUNCTION;
    const decision = !isRead && request.database === "temp"
      ? this.#temporary(request)
      : this.#byAction(request);
    if (decision === "deny" && action === Action.PRAGMA) this.deniedPragma = request.first;
    return decision;
  }

  #byAction(request: AuthorizationRequest): Authorization {
    const { action } = request;
    switch (action) {
      case Action.READ:
        return this.#read(request);
      case Action.INSERT:
      case Action.UPDATE:
      case Action.DELETE:
        return this.#change(request);
      case Action.FUNCTION:
        this.readsChanges ||= request.second === "changes" && request.accessor === undefined;
        return this.#function(request.second ?? "");
      case Action.PRAGMA:
        return this.#pragma(request);
      case Action.TRANSACTION:
      case Action.SAVEPOINT:
        return this.#control(request);
      case Action.CREATE_VTABLE:
        return this.#module(request.second ?? "");
      default:
        return actionRule(action) === "allow" ? unlessOwn(request) : "deny";
    }
  }

  #read({ first, second, accessor }: AuthorizationRequest): Authorization {
    const name = (first ?? "").toLowerCase();
    if (name.startsWith(SYSTEM_TABLE_PREFIX)) return "deny";
    if (this.#isWriter && second?.toLowerCase() === "rootpage" && SCHEMA_TABLES.has(name)) {
      return STORING_KEYWORDS.has(this.keyword()) ? this.#local() : "allow";
    }
    const pragma = name.startsWith(PRAGMA_PREFIX) ? name.substring(PRAGMA_PREFIX.length) : "";
    // Any other table with this prefix belongs to a client.
    if (!PRAGMA_RULES.has(pragma)) return LOCAL_MODULES.has(name) ? this.#local() : "allow";
    const rule = this.#pragmaRule(pragma);
    if (rule === "refuse" || rule === "set") return this.#localPragma(pragma);
    if (pragma !== TABLE_LIST_PRAGMA) return "allow";
    this.listsTables = true;
    // A view or trigger could be added after the statement was cached without `listsTables`.
    const isPlainQuery = accessor === undefined && !STORING_KEYWORDS.has(this.keyword());
    return isPlainQuery ? "allow" : this.#local();
  }

  /** Decides on reading a value that may differ between replicas. */
  #local(): Authorization {
    if (!this.#isWriter) return "allow";
    this.hasUsedLocal ||= this.allowsLocal;
    return this.allowsLocal ? "allow" : "deny";
  }

  /** Decides on reading a pragma that its rule denies. */
  #localPragma(name: string): Authorization {
    const { read } = pragmaRules(name, this.applyVersion);
    return this.#isWriter && read !== "refuse" && read !== "skip" ? this.#local() : "deny";
  }

  /**
   * Even where temporary objects are denied, ALTER TABLE updates the temp schema when it renames,
   * and clients check whether a table exists there.
   */
  #temporary(request: AuthorizationRequest): Authorization {
    const { action, first } = request;
    if (action === Action.PRAGMA && !this.#isWriter) return this.#pragma(request);
    if (action === Action.UPDATE && first === TEMPORARY_SCHEMA && this.keyword() === "ALTER") {
      return "allow";
    }
    if (!this.#isWriter || !applyRulesOf(this.applyVersion).hasTemporaryObjects) return "deny";
    // The other pragmas would show whether this node keeps the temporary database in a file.
    // Virtual tables run some of them.
    if (action === Action.PRAGMA && this.#pragmaRule(first ?? "") !== "any") return "deny";
    if (action === Action.CREATE_VTABLE) return "deny";
    this.hasUsedTemporary = true;
    // For `CREATE TABLE temp.t`, SQLite names the schema table as in the main database.
    const isSchema = first === TEMPORARY_SCHEMA || SCHEMA_TABLES.has(first ?? "");
    if (action === Action.INSERT && isSchema) this.createsTemporary = true;
    return TEMPORARY_ACTIONS.has(action) ? unlessOwn(request) : this.#byAction(request);
  }

  #change(request: AuthorizationRequest): Authorization {
    const name = (request.first ?? "").toLowerCase();
    if (name.startsWith(SYSTEM_TABLE_PREFIX)) return "deny";
    this.writtenTables.add(name);
    if (request.action === Action.UPDATE && this.isCompiling) {
      this.assignedColumns.push([name, request.second ?? ""]);
    }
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
    if (rule === "local") {
      const isFixed = name === "sqlite_version" &&
        applyRulesOf(this.applyVersion).sqliteVersion !== undefined;
      return isFixed ? "allow" : this.#local();
    }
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
    // Keep the first: a virtual table that a pragma opens runs pragmas of its own.
    this.pragma ??= { name, value };
    if (name === TABLE_LIST_PRAGMA) this.listsTables = true;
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
        return value === undefined ? this.#localPragma(name) : "ignore";
      case "ignore":
        return value === undefined ? "allow" : "ignore";
      case "skip":
        return "ignore";
      case "refuse":
        return value === undefined ? this.#localPragma(name) : "deny";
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

function unlessOwn({ first, second }: AuthorizationRequest): Authorization {
  return isOwn(first ?? "") || isOwn(second ?? "") ? "deny" : "allow";
}

function isOwn(name: string): boolean {
  return name.toLowerCase().startsWith(SYSTEM_TABLE_PREFIX);
}
