/** Errors as node:sqlite has them: plain ones, with a `code` of Node.js. */

import { describe } from "../arguments.js";
import { resultCode } from "../blocking/codes.js";
import type { QuorumliteError } from "../errors.js";

/** The `sqlite3_errstr` text of each primary code that can occur. */
const DESCRIPTIONS: Record<number, string> = {
  1: "SQL logic error",
  4: "query aborted",
  5: "database is locked",
  6: "database table is locked",
  7: "out of memory",
  8: "attempt to write a readonly database",
  9: "interrupted",
  10: "disk I/O error",
  11: "database disk image is malformed",
  13: "database or disk is full",
  14: "unable to open database file",
  18: "string or blob too big",
  19: "constraint failed",
  20: "datatype mismatch",
  23: "authorization denied",
  25: "column index out of range",
  26: "file is not a database",
};

export function coded<E extends Error>(error: E, code: string): E {
  return Object.assign(error, { code });
}

export function invalidState(message: string, cause?: unknown): Error {
  return coded(new Error(message, cause === undefined ? {} : { cause }), "ERR_INVALID_STATE");
}

export function invalidType(name: string, expected: string, value: unknown): TypeError {
  const message = `The "${name}" argument must be ${expected}, not ${describe(value)}`;
  return coded(new TypeError(message), "ERR_INVALID_ARG_TYPE");
}

/** An error of SQLite's with this extended code. */
export function sqlError(errcode: number, cause?: QuorumliteError): Error {
  const errstr = DESCRIPTIONS[errcode & 0xff] ?? "unknown error";
  const error = cause === undefined ? new Error(errstr) : new Error(cause.message, { cause });
  return Object.assign(error, { code: "ERR_SQLITE_ERROR", errcode, errstr });
}

export function translate(cause: QuorumliteError): Error {
  if (cause.kind === "Closed") return invalidState("database is not open", cause);
  return sqlError(resultCode(cause)[1], cause);
}

/** The error for an unsupported part of node:sqlite. */
export function unsupported(what: string, advice: string): Error {
  const error = new Error(`Quorumlite has no ${what}: ${advice}`);
  return coded(error, "ERR_FEATURE_UNAVAILABLE_ON_PLATFORM");
}
