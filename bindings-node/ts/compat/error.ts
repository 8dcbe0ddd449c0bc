/** `SqliteError`, and what else better-sqlite3 throws where a node says no. */

import { resultCode } from "../blocking/codes.js";
import type { QuorumliteError } from "../errors.js";

/** What the database said no to. `cause` is the `QuorumliteError`, with the finer code and with `retryable`. */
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

// These three in the words of better-sqlite3, which programs compare with.
export const NOT_OPEN = "The database connection is not open";
export const BUSY = "This database connection is busy executing a query";
export const STATEMENT_BUSY = "This statement is busy executing a query";

export function translate(cause: QuorumliteError): Error {
  if (cause.kind === "Closed") return new TypeError(NOT_OPEN, { cause });
  return new SqliteError(cause.message, resultCode(cause)[0], { cause });
}
