/** The types and implementation of `node.migrate`. */

import * as check from "./arguments.js";
import type { Context } from "./context.js";
import { QuorumliteError } from "./errors.js";
import {
  type MigrationFailure,
  type NativeMigration,
  type NativeMigrator,
  native,
} from "./native.js";
import { call, unwrap } from "./outcome.js";
import { type Transaction, runCallback } from "./transaction.js";
import type { MigrationProgress, SignalOptions } from "./types.js";

type Run = (tx: Transaction) => unknown;

/** One numbered change of the database: a SQL script (`sql`), or a function (`run`) that may be called more than once. */
export type Migration = {
  /** A non-negative integer that orders the migrations. */
  version: number;
  /** A descriptive name. It is recorded and must not change. */
  name: string;
  /** Disables foreign keys during the migration and checks them at its end. */
  foreignKeysOff?: boolean | undefined;
} & ({ sql: string; run?: undefined } | { run: Run; sql?: undefined });

/** A folder of files such as `0001_people.sql`, or a list. */
export type Migrations = string | URL | readonly Migration[];

/** Options of `migrate`. */
export interface MigrateOptions extends SignalOptions {
  /** Runs all pending migrations in one transaction on this node, and rolls it back. */
  dryRun?: boolean | undefined;
  /**
   * Milliseconds for each migration, and for waiting on another caller. By default a migration runs
   * as long as it makes progress, and the wait ends after 10 minutes.
   */
  timeoutMs?: number | undefined;
}

/** Options of `createDatabase`. */
export interface CreateDatabaseOptions extends SignalOptions {
  /** They run in the transaction that creates the database. */
  migrations?: Migrations | undefined;
}

/** Options of `migrateDatabases`. */
export interface MigrateDatabasesOptions extends SignalOptions {
  /** Called after each database. An exception ends the call. */
  progress?: ((progress: MigrationProgress) => void) | undefined;
}

/** The result of `node.migrate`: lists of versions in ascending order. */
export interface MigrationReport {
  /** Applied by this call. */
  applied: number[];
  /** Run and rolled back by a dry run. */
  pending: number[];
  /** Applied earlier, or by a concurrent caller. */
  present: number[];
  /** In the database, and newer than all of this program's migrations. */
  newer: number[];
}

function checked(migration: unknown, functions: Map<number, Run>): NativeMigration {
  const fields = ["version", "name", "sql", "run", "foreignKeysOff"] as const;
  const m = check.options(migration, "a migration", fields);
  const version = m.version as number;
  if (!Number.isSafeInteger(version) || version < 0) {
    throw new TypeError("the version of a migration must be a non-negative whole number");
  }
  const sql = check.optional(m.sql, "sql", check.text);
  if ((sql === undefined) !== (typeof m.run === "function")) {
    throw new TypeError(`migration ${version} must have either sql or a function run`);
  }
  if (sql === undefined) functions.set(version, m.run as Run);
  const foreignKeysOff = check.optional(m.foreignKeysOff, "foreignKeysOff", check.boolean) ?? false;
  return { version, name: check.text(m.name, "name"), sql, foreignKeysOff };
}

/** The folder or the list for a native migrator, and the functions by version. */
function nativeMigrations(migrations: unknown) {
  const functions = new Map<number, Run>();
  if (!Array.isArray(migrations)) {
    return { folder: check.path(migrations, "migrations, if not an array,"), list: [], functions };
  }
  return { list: migrations.map((migration) => checked(migration, functions)), functions };
}

function failureOf(e: unknown): MigrationFailure {
  const message = e instanceof Error ? e.message : check.describe(e);
  return { message, isConflict: e instanceof QuorumliteError && e.kind === "Conflict" };
}

/** Runs `migrator` to its end. */
async function runMigrator(
  migrator: NativeMigrator,
  context: Context,
  functions: Map<number, Run>,
  signal: AbortSignal | undefined,
  onProgress: (progress: MigrationProgress) => void = () => {},
): Promise<MigrationReport> {
  let raised: { error: unknown } | undefined;
  let cause: unknown;
  try {
    for (;;) {
      const failure = raised && failureOf(raised.error);
      const step = await call(signal, (cancel) => migrator.next(failure, cancel));
      if ("rethrow" in step) throw raised?.error;
      if (!failure?.isConflict) cause ??= raised?.error;
      raised = undefined;
      if ("applied" in step) return step;
      if ("progress" in step) {
        onProgress(step.progress);
        continue;
      }
      const { version, transaction } = step;
      const own = { ...context, database: native.databaseOf(transaction) };
      try {
        await runCallback(transaction, functions.get(version) as Run, own, signal);
      } catch (error) {
        if (signal?.aborted) throw error;
        raised = { error };
      }
    }
  } catch (e) {
    if (cause !== undefined && e instanceof QuorumliteError) e.cause = cause;
    throw e;
  } finally {
    await migrator.close();
  }
}

/** Implements `database.migrate`. */
export async function migrate(
  context: Context,
  migrations: unknown,
  options: unknown,
): Promise<MigrationReport> {
  const o = check.options(options, "migrate", ["dryRun", "timeoutMs", "signal"]);
  const dryRun = check.optional(o.dryRun, "dryRun", check.boolean) ?? false;
  const [timeout, signal] = [check.duration(o.timeoutMs, "timeoutMs"), check.signal(o.signal)];
  const { folder, list, functions } = nativeMigrations(migrations);
  const migrator = unwrap(native.migrator(context.native, folder, list, dryRun, timeout));
  return runMigrator(migrator, context, functions, signal);
}

/** Implements `node.createDatabase`. */
export async function createDatabase(context: Context, name: string, options: unknown) {
  const o = check.options(options, "createDatabase", ["migrations", "signal"]);
  const signal = check.signal(o.signal);
  const { folder, list, functions } = nativeMigrations(o.migrations ?? []);
  const migrator = native.databaseCreator(context.native, name, folder, list);
  await runMigrator(migrator, context, functions, signal);
}

/** Implements `node.migrateDatabases`. */
export async function migrateDatabases(
  context: Context,
  pattern: string,
  migrations: unknown,
  options: unknown,
): Promise<number> {
  const o = check.options(options, "migrateDatabases", ["progress", "signal"]);
  const [show, signal] = [o.progress ?? (() => {}), check.signal(o.signal)];
  if (typeof show !== "function") throw new TypeError("progress must be a function");
  const { folder, list, functions } = nativeMigrations(migrations);
  const migrator = native.databasesMigrator(context.native, pattern, folder, list);
  let migrated = 0;
  await runMigrator(migrator, context, functions, signal, (progress) => {
    migrated = progress.migrated;
    show(progress);
  });
  return migrated;
}
