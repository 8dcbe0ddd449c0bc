/**
 * `QuorumliteAdapter`: Kysely's SQLite adapter with multiple connections and a real migration lock,
 * because every process in a cluster migrates at startup.
 *
 * It uses `node.lock`, because a lease in Kysely's lock table could not be renewed while a
 * migration holds the write lock.
 */

import { SqliteAdapter } from "kysely";
import type { Lock } from "../lock.js";
import type { Database } from "../database.js";
import { migrationLock } from "../migration-lock.js";

/** A dead process loses the lock within a minute. Other processes wait up to a day for it. */
const LOCK_OPTIONS = { ttlMs: 60_000, timeoutMs: 86_400_000 };

/** The adapter of `QuorumliteDialect`. */
export class QuorumliteAdapter extends SqliteAdapter {
  readonly #database: () => Database;
  /** By the `db` of each migrator, which is bound to its connection. */
  readonly #locks = new WeakMap<object, Lock>();

  constructor(database: () => Database) {
    super();
    this.#database = database;
  }

  override get supportsMultipleConnections(): boolean {
    return true;
  }

  override async acquireMigrationLock(db: object, options: { lockTable: string }): Promise<void> {
    const database = this.#database();
    const name = migrationLock(options.lockTable, database);
    this.#locks.set(db, await database.node.lock(name, LOCK_OPTIONS));
  }

  /** Kysely calls this even if the lock was not acquired. */
  override async releaseMigrationLock(db: object): Promise<void> {
    await this.#locks.get(db)?.release();
  }
}
