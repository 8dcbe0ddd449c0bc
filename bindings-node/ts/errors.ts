/** What a call may reject with. */

import { OPTIONS } from "./generated/options.js";

/** What to do about a `QuorumliteError`; the README has a table. */
export type ErrorKind =
  | "Sql"
  | "Constraint"
  | "Conflict"
  | "Unavailable"
  | "Timeout"
  | "Busy"
  | "Config"
  | "Corruption"
  | "Closed"
  | "Forbidden"
  | "Internal";

/** An error as the native half describes it. */
export interface Failure {
  kind: ErrorKind;
  code: string;
  message: string;
  retryable: boolean;
  leader: string | null;
  sqliteCode: number | null;
}

// The core names calls and options as Rust and Python do. Not where they stand in quotes or in a path: those are the user's.
const CALLS =
  "execute_batch|execute_script|execute_script_file|query_stream|recover_lost_quorum|remove_member|" +
  "transfer_leadership|keep_voters|void_command|retry_apply|reset_clock|content_hash";
const OF_OPEN = OPTIONS.Config.filter(([, name]) => name.includes("_"));
const ofOpen = (durations: boolean) =>
  OF_OPEN.filter(([, , check]) => (check === "duration") === durations).map(([, name]) => name);
const PLAIN = [CALLS, "read_only", ...ofOpen(false)].join("|");
const DURATIONS = [
  "max_staleness|idle_timeout|total_timeout|replace_after|remove_after",
  ...ofOpen(true),
].join("|");
const NAMES = new RegExp(`(?<![\\w"'/.:])(?:${PLAIN}|(${DURATIONS}))(?![\\w"'/])`, "g");
/** These tell of tables, columns and parameters, which may have such names too. */
const ABOUT_USERS_NAMES = /^(SQLITE_|SQL_PARAMETERS$)/;

function inOurWords(message: string): string {
  return message.replace(NAMES, (name, duration: string | undefined) => {
    const ours = name.replace(/_(.)/g, (_, letter: string) => letter.toUpperCase());
    return duration === undefined ? ours : `${ours}Ms`;
  });
}

/** Every error of a node. Wrong types of arguments are a `TypeError` or `RangeError` instead. */
export class QuorumliteError extends Error {
  /** What the caller should do. */
  readonly kind: ErrorKind;
  /** The stable code, such as `SQLITE_CONSTRAINT_UNIQUE` or `NO_LEADER`: see docs/errors.md. */
  readonly code: string;
  /** Whether the same call may succeed later without any change. */
  readonly retryable: boolean;
  /** The id of the node that leads, where that is known. */
  readonly leader: string | null;
  /** SQLite's extended result code, where SQLite failed. */
  readonly sqliteCode: number | null;

  constructor(failure: Failure) {
    super(ABOUT_USERS_NAMES.test(failure.code) ? failure.message : inOurWords(failure.message));
    this.kind = failure.kind;
    this.code = failure.code;
    this.retryable = failure.retryable;
    this.leader = failure.leader;
    this.sqliteCode = failure.sqliteCode;
  }

  static {
    this.prototype.name = "QuorumliteError";
  }
}

/** The call's `AbortSignal` was aborted; `cause` is its reason. It may still be written. */
export class AbortError extends Error {
  readonly code = "ABORT_ERR";

  constructor(reason: unknown) {
    super("the call was aborted; a write may still be applied", { cause: reason });
  }

  static {
    this.prototype.name = "AbortError";
  }
}
