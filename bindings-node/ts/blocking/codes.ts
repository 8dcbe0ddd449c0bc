/** SQLite's result codes for errors that SQLite itself does not know. */

import type { QuorumliteError } from "../errors.js";

const SQLITE_BUSY_SNAPSHOT = 517;

/** A result code by its name and its number. */
export type ResultCode = readonly [name: string, number: number];

/**
 * A write after a stale read is `SQLITE_BUSY_SNAPSHOT`. Other retryable errors map to `SQLITE_BUSY`,
 * which programs retry. A write that may have been applied, or is too large, must not.
 */
export function resultCode(error: QuorumliteError): ResultCode {
  if (error.sqliteCode !== null && error.code.startsWith("SQLITE_")) {
    return [error.code, error.sqliteCode];
  }
  if (error.sqliteCode === SQLITE_BUSY_SNAPSHOT) return ["SQLITE_BUSY_SNAPSHOT", error.sqliteCode];
  if (error.retryable) return ["SQLITE_BUSY", 5];
  switch (error.kind) {
    case "Config":
      return ["SQLITE_CANTOPEN", 14];
    case "Corruption":
      return ["SQLITE_CORRUPT", 11];
    case "Constraint":
      return ["SQLITE_CONSTRAINT", 19];
    case "Forbidden":
      return ["SQLITE_AUTH", 23];
    default:
      return ["SQLITE_ERROR", 1];
  }
}
