/** The types and implementation of `node.migrate`. */

import * as check from "./arguments.js";
import { QuorumliteError } from "./errors.js";
import { type NativeMigration, type NativeNode, native } from "./native.js";
import { call, unwrap } from "./outcome.js";
import { type Transaction, runCallback } from "./transaction.js";
import type { Dates, MigrationProgress, SignalOptions } from "./types.js";

type Run = (tx: Transaction) => unknown;

/** One numbered change of the database: a SQL script (`sql`), or a function (`run`) that may be called more than once. */
export type Migration = {
  /** A non-negative integer that orders the migrations. */
  version: number;
  /** A descriptive name. It is recorded and must not change. */
  name: string;
  /** Disables foreign keys during the migration and checks them at its end. Use it to rebuild a table. */
  foreignKeysOff?: boolean | undefined;
} & ({ sql: string; run?: undefined } | { run: Run; sql?: undefined });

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
  /** A folder as for `migrate`. They run in the transaction that creates the database. */
  migrations?: string | URL | undefined;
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

/** Implements `node.migrate`. */
export async function migrate(
  node: NativeNode,
  dates: Dates | undefined,
  migrations: unknown,
  options: unknown,
): Promise<MigrationReport> {
  const o = check.options(options, "migrate", ["dryRun", "timeoutMs", "signal"]);
  const dryRun = check.optional(o.dryRun, "dryRun", check.boolean) ?? false;
  const [timeout, signal] = [check.duration(o.timeoutMs, "timeoutMs"), check.signal(o.signal)];
  const functions = new Map<number, Run>();
  const [folder, list] = Array.isArray(migrations)
    ? [undefined, migrations.map((migration) => checked(migration, functions))]
    : [check.path(migrations, "migrations, if not an array,"), []];
  const migrator = unwrap(native.migrator(node, folder, list, dryRun, timeout));
  try {
    for (;;) {
      const step = await call(signal, (cancel) => migrator.next(cancel));
      if (!("transaction" in step)) return step;
      try {
        await runCallback(step.transaction, functions.get(step.version) as Run, dates, signal);
      } catch (e) {
        const conflict = e instanceof QuorumliteError && e.kind === "Conflict";
        if (!conflict || !(await call(undefined, () => migrator.prepareRetry()))) throw e;
      }
    }
  } finally {
    await migrator.close();
  }
}

/** Implements `node.migrateDatabases`. */
export async function migrateDatabases(
  node: NativeNode,
  pattern: string,
  folder: string,
  options: unknown,
): Promise<number> {
  const o = check.options(options, "migrateDatabases", ["progress", "signal"]);
  const [show, signal] = [o.progress ?? (() => {}), check.signal(o.signal)];
  if (typeof show !== "function") throw new TypeError("progress must be a function");
  const migrator = native.databasesMigrator(node, pattern, folder);
  for (let migrated = 0; ;) {
    const progress = await call(signal, (cancel) => migrator.next(cancel));
    if (!progress) return migrated;
    migrated = progress.migrated;
    show(progress);
  }
}
