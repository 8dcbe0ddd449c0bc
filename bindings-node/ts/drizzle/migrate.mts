/** `migrate`: the migrations that drizzle-kit has written, recorded as Drizzle records them. */

import type { MigrationConfig } from "drizzle-orm/migrator";
import type { SqliteRemoteDatabase } from "drizzle-orm/sqlite-proxy";
import { migrate as migrateProxy } from "drizzle-orm/sqlite-proxy/migrator";
import { native } from "../native.js";
import type { Database } from "../database.js";
import { migrationLock } from "../migration-lock.js";
import type { Session } from "../session.js";
import { proxyDatabase } from "./proxy.mjs";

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
export async function migrate(db: { $client: Database }, config: MigrationConfig): Promise<void> {
  const database = db.$client;
  await using _lock = await database.node.lock(migrationLock("drizzle migrations", database), {
    timeoutMs: WAIT_MS,
  });
  await using session = database.session({ consistency: "linearizable", busyTimeoutMs: WAIT_MS });
  await session.execute("PRAGMA foreign_keys = OFF");
  await session.execute("BEGIN IMMEDIATE");
  let before: Map<string, number> | undefined;
  const apply = async (scripts: string[]) => {
    for (const statement of scripts.flatMap((script) => native.splitScript(script))) {
      before ??= await dangling(session);
      await session.execute(statement);
    }
  };
  const inside = proxyDatabase(async (work) => work(session)) as object as SqliteRemoteDatabase;
  await migrateProxy(inside, apply, config);
  if (before === undefined) return;
  for (const [table, count] of await dangling(session)) {
    if (count <= (before.get(table) ?? 0)) continue;
    throw new Error(
      `the migrations would leave rows of ${table} that refer to nothing, and none is applied: foreign keys ` +
        "are off while they run, so delete such rows there, too",
    );
  }
  await session.execute("COMMIT");
}
