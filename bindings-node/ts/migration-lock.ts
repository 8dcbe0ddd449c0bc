/** The name of the lock that the migrations of Kysely and Drizzle hold. */

import { createHash } from "node:crypto";
import type { Database } from "./database.js";

/** Each database has its own lock. Its name is hashed, because a lock's name has at most 255 bytes. */
export function migrationLock(prefix: string, database: Database): string {
  if (database.name === "main") return prefix;
  return `${prefix}:${createHash("sha256").update(database.name).digest("hex")}`;
}
