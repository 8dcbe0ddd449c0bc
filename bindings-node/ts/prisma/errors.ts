/** Maps the node's errors to Prisma's, such as P2002. */

import { type ErrorKind, QuorumliteError } from "../errors.js";

type ResultCode = readonly [name: string, number: number];

const BY_KIND: { [kind in ErrorKind]?: ResultCode } = {
  Config: ["SQLITE_CANTOPEN", 14],
  Corruption: ["SQLITE_CORRUPT", 11],
  Constraint: ["SQLITE_CONSTRAINT", 19],
  Forbidden: ["SQLITE_AUTH", 23],
};

/** SQLite's code for an error. Programs retry `SQLITE_BUSY`, so only a retryable error maps to it. */
function resultCode({ code, kind, retryable, sqliteCode }: QuorumliteError): ResultCode {
  if (sqliteCode !== null && code.startsWith("SQLITE_")) return [code, sqliteCode];
  return retryable ? ["SQLITE_BUSY", sqliteCode ?? 5] : (BY_KIND[kind] ?? ["SQLITE_ERROR", 1]);
}

/** Prisma knows it by its name and its `cause`. */
export function adapterError(message: string, cause: object): Error {
  return Object.assign(new Error(message, { cause }), { name: "DriverAdapterError" });
}

/** Parses the names in messages such as `UNIQUE constraint failed: t.a, t.b`. */
function violated(message: string): object {
  const named = [...message.matchAll(/(?:failed:|,) ([^,]+)\.([^,.]+)/g)];
  // An index on an expression is named itself.
  if (named.length === 0) return { constraint: { fields: message.split("failed: ").slice(1) } };
  return { table: named[0]?.[1], constraint: { fields: named.map((match) => match[2]) } };
}

function meaning(error: QuorumliteError, shown: string): object {
  const { code, kind, message } = error;
  if (code === "SQLITE_CONSTRAINT_UNIQUE" || code === "SQLITE_CONSTRAINT_PRIMARYKEY") {
    return { kind: "UniqueConstraintViolation", ...violated(message) };
  }
  if (code === "SQLITE_CONSTRAINT_NOTNULL") {
    return { kind: "NullConstraintViolation", ...violated(message) };
  }
  // ON DELETE RESTRICT fails with the code of a trigger.
  if (kind === "Constraint" && message.startsWith("FOREIGN KEY")) {
    return { kind: "ForeignKeyConstraintViolation", constraint: { foreignKey: {} } };
  }
  if (code === "CONFIG_TRANSACTION_OVER" || code === "BUSY_WRITE_LOCK_LOST")
    return { kind: "TransactionAlreadyClosed", cause: message };
  if (kind === "Conflict" && error.retryable) return { kind: "TransactionWriteConflict" };
  if (kind === "Closed") return { kind: "ConnectionClosed" };
  if (kind === "Timeout" || code === "SQLITE_BUSY") return { kind: "SocketTimeout" };
  if (kind === "Unavailable" && error.retryable) return { kind: "DatabaseNotReachable" };
  const table = /^no such table: (.*)/.exec(shown)?.[1];
  if (table !== undefined) return { kind: "TableDoesNotExist", table };
  const column = /(?:^no such column:|has no column named) (.*)/.exec(shown)?.[1];
  if (column !== undefined) return { kind: "ColumnNotFound", column };
  return { kind: "sqlite", extendedCode: resultCode(error)[1], message: shown };
}

/** Throws Prisma's form of an error. libSQL puts the primary result code before each message. */
export function throwConverted(error: unknown, asLibsql: boolean): never {
  if (!(error instanceof QuorumliteError)) throw error;
  const [name, number] = resultCode(error);
  const message = asLibsql ? `${name.split("_", 2).join("_")}: ${error.message}` : error.message;
  const original = {
    originalCode: asLibsql ? String(number) : error.code,
    originalMessage: message,
  };
  const thrown = adapterError(message, { ...original, ...meaning(error, message) });
  // Prisma hands the error of a COMMIT on as it is, and programs look at the code to try again.
  const mayRetry = error.kind === "Conflict" && error.retryable;
  throw mayRetry ? Object.assign(thrown, { code: "P2034" }) : thrown;
}
