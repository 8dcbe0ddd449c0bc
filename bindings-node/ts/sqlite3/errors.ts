/** The errors of sqlite3: plain ones, with a primary result code that also starts the message. */

import { resultCode } from "../blocking/codes.js";
import { AbortError, QuorumliteError } from "../errors.js";
import * as constants from "./constants.js";

const NAMES = new Map<unknown, string>(
  Object.entries(constants)
    .filter(([name]) => !name.startsWith("OPEN_"))
    .map(([name, errno]) => [errno, `SQLITE_${name}`]),
);

export function sqlError(errno: number, message: string, options?: ErrorOptions): Error {
  const code = NAMES.get(errno) ?? "UNKNOWN";
  return Object.assign(new Error(`${code}: ${message}`, options), { errno, code });
}

/** Converts a node's error, and returns any other unchanged. */
export function translate(cause: unknown): Error {
  if (cause instanceof AbortError) return sqlError(constants.INTERRUPT, "interrupted");
  if (!(cause instanceof QuorumliteError)) return cause as Error;
  return sqlError(resultCode(cause)[1] & 0xff, cause.message, { cause });
}
