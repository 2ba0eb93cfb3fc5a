/**
 * Applies one migration in a transaction that also records it. The write lock (F2) orders two runs, and
 * the second finds the record. So does a new attempt after a commit whose outcome was unknown.
 */
import { shellWord } from "../../base/messages/shell_word.ts";
import { suggestedCommand } from "../../base/messages/suggested_command.ts";
import { COMMIT_WITH_INDEX } from "../../api/hrana/stream/control.ts";
import { DenoClock } from "../../base/os/deno_clock.ts";
import { firstKeyword, firstTokens } from "../../base/sql_text/statements.ts";
import { textLiteral } from "../../state_machine/shared/schema/sql_literal.ts";
import { ClientError, PermissionError } from "../client/client_error.ts";
import type { NodeConnection } from "../client/responses.ts";
import { KeyLosses } from "./keys/key_losses.ts";
import { KeyScope } from "./keys/key_scope.ts";
import { type AddedViolation, addedViolation, readViolations } from "./keys/key_violations.ts";
import type { Step } from "./migration_plan.ts";
import { CREATE_RECORDS, isApplied, RECORDS, recordSql } from "./migration_records.ts";
import { batchesOf, type MigrationStatement } from "./migration_script.ts";
import { MigrationError, MigrationStream } from "./migration_stream.ts";

const ATTEMPTS_MAX = 30;
const RETRY_MS = 500;

/** How SQLite ends the error for an unknown name in double quotes. */
const QUOTES_ERROR = "string literal in single-quotes?";

/** A step with what can be worked out before the lock is taken. */
interface PreparedStep extends Step {
  readonly scope: KeyScope;
  /** Each is one request. One that fails is replaced by its single statements. */
  readonly batches: MigrationStatement[][];
  /** Of the last attempt that reached its commit, whose outcome may be unknown. */
  notes: readonly string[];
}

export interface RunOptions {
  readonly client: NodeConnection;
  readonly hasStrictQuotes: boolean;
  readonly allowsViolations: boolean;
  readonly note: (text: string) => void;
}

/** @returns what has happened, for the user. @throws {ClientError} */
export async function applyMigration(step: Step, options: RunOptions): Promise<string> {
  const { path } = step.migration;
  const statements = step.statements.filter((each) => !isVacuum(each));
  const prepared: PreparedStep = {
    ...step,
    scope: new KeyScope(statements),
    batches: batchesOf(statements),
    notes: [],
  };
  let outcome: string | undefined;
  while (outcome === undefined) {
    outcome = await retrying(path, () => attemptMigration(prepared, options));
  }
  for (const text of prepared.notes) options.note(text);
  // VACUUM cannot run in a transaction, and no other statement depends on it.
  if (step.statements.some(isVacuum)) {
    const place = `${outcome}, but its VACUUM failed`;
    await retrying(place, async () => {
      await using stream = new MigrationStream(options.client);
      await stream.run("VACUUM", place);
    });
  }
  return outcome;
}

async function retrying<Result>(place: string, run: () => Promise<Result>): Promise<Result> {
  for (let attempt = 1;; attempt++) {
    try {
      return await run();
    } catch (error) {
      const isFinal = error instanceof MigrationError || error instanceof PermissionError;
      if (isFinal || !(error instanceof ClientError)) throw error;
      if (attempt === ATTEMPTS_MAX) {
        throw new ClientError(`${place}: ${error.message}; it is safe to run this again`);
      }
      await new DenoClock().sleep(RETRY_MS);
    }
  }
}

/** @returns undefined if it was rolled back, and must run again to find the line of an error. */
async function attemptMigration(
  step: PreparedStep,
  options: RunOptions,
): Promise<string | undefined> {
  const { migration } = step;
  const { name, path } = migration;
  await using stream = new MigrationStream(options.client);
  await setKeys(stream, step);
  await setQuotes(stream, options);
  await stream.run("BEGIN EXCLUSIVE", path);
  await stream.run(CREATE_RECORDS, path);
  const [record] = await stream.run(
    `SELECT checksum FROM ${RECORDS} WHERE name = ${textLiteral(name)}`,
  );
  if (isApplied(migration, record?.[0])) {
    const command = suggestedCommand("history", options.client.target);
    return `${name} was applied meanwhile; ${command} shows its index`;
  }
  await stream.run(recordSql(migration), path);
  const isChecked = options.allowsViolations ? () => false : await step.scope.read(stream);
  const before = await readViolations(stream, isChecked);
  const losses = new KeyLosses(stream, step.cascades);
  if (!await runBatches(stream, step, losses, options)) return undefined;
  const violation = addedViolation(before, await readViolations(stream, isChecked));
  if (violation !== undefined) {
    const advice = adviceFor(violation, step);
    throw new MigrationError(`${path}: FOREIGN KEY constraint failed: ${violation.text}${advice}`);
  }
  step.notes = await losses.describe(path, `--to=${shellWord(name)} --foreign-keys=false`);
  const [[index] = []] = await stream.run(COMMIT_WITH_INDEX, path);
  return index === undefined ? `applied ${name}` : `applied ${name} at log index ${index}`;
}

function adviceFor({ isParentGone }: AddedViolation, { keys, migration }: Step): string {
  if (isParentGone) {
    return "; that table is gone. Foreign keys follow a renamed table, so a rebuild must fill a new " +
      "table, drop the old one, and then rename the new one";
  }
  if (keys !== "off") return "";
  // Without --to, a rebuild in a later file would cascade.
  const flags = `--to=${shellWord(migration.name)} --foreign-keys=true`;
  return `; the file ran with foreign keys off: ${flags} begins it with them on, and =false allows such rows`;
}

/** SQLite ignores the pragma inside a transaction, so it holds for the whole file. */
async function setKeys(stream: MigrationStream, { keys, migration }: Step): Promise<void> {
  if (keys !== "on except for DROP") await stream.run(`PRAGMA foreign_keys=${keys}`);
  else if ((await stream.run("PRAGMA foreign_keys"))[0]?.[0] !== "1") {
    throw new MigrationError(
      `${migration.path} needs foreign keys on except for its DROP; ` +
        "run PRAGMA default_foreign_keys=ON, or move the DROP to a file of its own",
    );
  }
}

async function setQuotes(stream: MigrationStream, { hasStrictQuotes }: RunOptions): Promise<void> {
  // Only a change from on to off overrides `--strict-quotes`, which the leader alone may have.
  await stream.run("PRAGMA strict_quotes=ON");
  if (!hasStrictQuotes) await stream.run("PRAGMA strict_quotes=OFF");
}

/** @returns false if a batch has failed, and was split: its error does not name the statement. */
async function runBatches(
  stream: MigrationStream,
  { migration, batches }: PreparedStep,
  losses: KeyLosses,
  { hasStrictQuotes }: RunOptions,
): Promise<boolean> {
  for (const [at, batch] of batches.entries()) {
    await losses.before(batch);
    const isScript = batch.length > 1;
    const result = await stream.tryRun(batch.map(({ sql }) => sql).join(""), { isScript });
    if (typeof result !== "string") continue;
    // After a time limit, another attempt would hold up all writes for as long again.
    if (isScript && !stream.isInterrupted) {
      batches.splice(at, 1, ...batch.map((each) => [each]));
      return false;
    }
    const line = `${batch[0]?.line}${isScript ? `-${batch.at(-1)?.line}` : ""}`;
    const hint = hasStrictQuotes && result.includes(QUOTES_ERROR)
      ? " If so, --strict-quotes=false accepts it"
      : "";
    throw new MigrationError(
      `${migration.path}:${line}: ${result}${hint}`,
    );
  }
  return true;
}

/** Not VACUUM INTO, which fails. */
function isVacuum({ sql }: MigrationStatement): boolean {
  return firstKeyword(sql) === "VACUUM" && firstTokens(sql, 3).length < 3;
}
