/** `SqliteError` and the other errors of better-sqlite3. */

import { resultCode } from "../blocking/codes.js";
import type { QuorumliteError } from "../errors.js";

/** A database error. `cause` is the `QuorumliteError`, which has a more specific code and `retryable`. */
export class SqliteError extends Error {
  /** The name of SQLite's extended result code, such as `SQLITE_CONSTRAINT_UNIQUE`. */
  code: string;

  constructor(message: string, code: string, options?: { cause?: unknown }) {
    if (typeof code !== "string")
      throw new TypeError("the code of an SqliteError must be a string");
    super(String(message), options);
    this.code = code;
  }

  static {
    this.prototype.name = "SqliteError";
  }
}

// These three match better-sqlite3's messages, because programs compare them.
export const NOT_OPEN = "The database connection is not open";
export const BUSY = "This database connection is busy executing a query";
export const STATEMENT_BUSY = "This statement is busy executing a query";

export function translate(cause: QuorumliteError): Error {
  if (cause.kind === "Closed") return new TypeError(NOT_OPEN, { cause });
  return new SqliteError(cause.message, resultCode(cause)[0], { cause });
}
