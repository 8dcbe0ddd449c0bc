/** `migrate`: the migrations that drizzle-kit has written, recorded as Drizzle records them. */

import { type MigrationConfig, readMigrationFiles } from "drizzle-orm/migrator";
import { native } from "../native.js";
import type { Node } from "../node.js";
import type { Session } from "../session.js";
import { sql } from "../sql.js";

/** A longer wait means a hung process, or a migration too slow to run at startup. */
const WAIT_MS = 600_000;

/** Counts each table's foreign key violations. */
async function dangling(session: Session): Promise<Map<string, number>> {
  const { rows } = await session.execute("PRAGMA foreign_key_check");
  const counts = new Map<string, number>();
  for (const { table } of rows) counts.set(String(table), (counts.get(String(table)) ?? 0) + 1);
  return counts;
}

/**
 * Applies pending migrations in one transaction. Every process may call it at startup.
 *
 * Foreign keys are turned off first and checked at the end. A migration's own PRAGMA has no effect
 * inside a transaction, so rebuilding a table would otherwise delete the rows that refer to it.
 */
export async function migrate(db: { $client: Node }, config: MigrationConfig): Promise<void> {
  const node = db.$client;
  const migrations = readMigrationFiles(config);
  const history = sql.identifier(config.migrationsTable ?? "__drizzle_migrations");
  await using _lock = await node.lock("drizzle migrations", { timeoutMs: WAIT_MS });
  await using session = node.session({ consistency: "linearizable", busyTimeoutMs: WAIT_MS });
  await session.execute("PRAGMA foreign_keys = OFF");
  await session.execute("BEGIN IMMEDIATE");
  await session.execute(
    sql`CREATE TABLE IF NOT EXISTS ${history} (id SERIAL PRIMARY KEY, hash text NOT NULL, created_at numeric)`,
  );
  const { rows } = await session.execute(sql`SELECT max(created_at) AS last FROM ${history}`);
  const due = migrations.filter(({ folderMillis }) => folderMillis > Number(rows[0]?.last ?? -1));
  if (due.length === 0) return;
  const before = await dangling(session);
  for (const { sql: parts, hash, folderMillis } of due) {
    for (const statement of parts.flatMap((part) => native.splitScript(part))) {
      await session.execute(statement);
    }
    await session.execute(
      sql`INSERT INTO ${history} (hash, created_at) VALUES (${hash}, ${folderMillis})`,
    );
  }
  for (const [table, count] of await dangling(session)) {
    if (count <= (before.get(table) ?? 0)) continue;
    throw new Error(
      `the migrations would leave rows of ${table} that refer to nothing, and none is applied: foreign keys ` +
        "are off while they run, so delete such rows there, too",
    );
  }
  await session.execute("COMMIT");
}
