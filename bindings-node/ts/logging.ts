/** Forwards log records to the application. */

import { text } from "./arguments.js";
import { type NativeLogRecord, native } from "./native.js";
import { unwrap } from "./outcome.js";
import type { LogLevel, LogRecord } from "./types.js";

/**
 * Calls `callback` with log records at `level` and above; `"off"` stops logging. Call it before
 * opening nodes; a later call replaces both arguments. Nodes never wait for the callback: if it is
 * slow, records are dropped and their number is logged. It does not keep the process alive.
 */
export function startLogging(
  level: LogLevel,
  callback: (record: LogRecord) => void = () => {},
): void {
  const checked = text(level, "level");
  if (typeof callback !== "function") {
    throw new TypeError("callback must be a function that takes a record");
  }
  const emit = (records: NativeLogRecord[]) => {
    for (const r of records) {
      callback({ ...(r as LogRecord), nodeId: r.nodeId ?? null, index: r.index ?? null });
    }
  };
  unwrap(native.startLogging(checked, emit));
}
