/** The error classes. */

import { OPTIONS } from "./generated/options.js";

/** The category of a `QuorumliteError`; docs/reference/errors.md says how to handle each. */
export type ErrorKind =
  | "Sql"
  | "Constraint"
  | "Conflict"
  | "AlreadyCommitted"
  | "Unavailable"
  | "Timeout"
  | "Busy"
  | "Config"
  | "Corruption"
  | "Closed"
  | "Forbidden"
  | "Internal";

/** An error as the native addon describes it. */
export interface Failure {
  kind: ErrorKind;
  code: string;
  message: string;
  retryable: boolean;
  maybeApplied: boolean;
  leader: string | null;
  sqliteCode: number | null;
}

/** JavaScript's names for the calls and options that the core's messages spell in snake case. */
const NAMES = new Map<string, string>();
/** A snake-case word. Words in quotes or paths belong to the user. */
const SNAKE_CASE = /(?<![\w"'/.:])[a-z]+(?:_[a-z]+)+(?![\w"'/])/g;

/** Makes error messages use these names. */
export function registerNames(names: readonly string[]): void {
  for (const name of names) {
    NAMES.set(name.replace(/Ms$/, "").replace(/[A-Z]/g, "_$&").toLowerCase(), name);
  }
}

const { Config, ReadOptions, SessionOptions, TransactionOptions } = OPTIONS;
for (const group of [Config, ReadOptions, SessionOptions, TransactionOptions]) {
  registerNames(group.map(([name]) => name));
}
registerNames(["recoverLostQuorum", "replaceAfterMs", "removeAfterMs"]);

/** These messages name the user's tables, columns and parameters, which must not be renamed. */
const ABOUT_USERS_NAMES = /^(SQLITE_|SQL_PARAMETERS$)/;

function withJavaScriptNames(message: string): string {
  return message.replace(SNAKE_CASE, (word) => NAMES.get(word) ?? word);
}

/** An error from a node. Invalid arguments cause a `TypeError` or `RangeError` instead. */
export class QuorumliteError extends Error {
  /** The error category, which determines how to handle it. */
  readonly kind: ErrorKind;
  /**
   * The stable code, such as `SQLITE_CONSTRAINT_UNIQUE` or `NO_LEADER`: see
   * docs/reference/errors.md.
   */
  readonly code: string;
  /** Whether the same call can safely be repeated, and may then succeed. */
  readonly retryable: boolean;
  /**
   * Whether the failed write, or a part of it, was or may still be applied. Repeat it only with an
   * idempotency key, or after checking the data.
   */
  readonly maybeApplied: boolean;
  /** The id of the leader, if known. */
  readonly leader: string | null;
  /** SQLite's extended result code, where SQLite failed. */
  readonly sqliteCode: number | null;

  constructor(failure: Failure) {
    super(
      ABOUT_USERS_NAMES.test(failure.code) ? failure.message : withJavaScriptNames(failure.message),
    );
    this.kind = failure.kind;
    this.code = failure.code;
    this.retryable = failure.retryable;
    this.maybeApplied = failure.maybeApplied;
    this.leader = failure.leader;
    this.sqliteCode = failure.sqliteCode;
  }

  static {
    this.prototype.name = "QuorumliteError";
  }
}

/** The call's `AbortSignal` fired; `cause` is its reason. A write may still be applied. */
export class AbortError extends Error {
  /** The same code as in the abort errors of Node.js. */
  readonly code = "ABORT_ERR";

  constructor(reason: unknown) {
    super("the call was aborted; a write may still be applied", { cause: reason });
  }

  static {
    this.prototype.name = "AbortError";
  }
}
