/** Forwards log records to the application, or else warnings and errors to the console. */

import { isMainThread } from "node:worker_threads";
import { text } from "./arguments.js";
import { native } from "./native.js";
import { unwrap } from "./outcome.js";
import type { LogLevel, LogRecord } from "./types.js";

/** The callback of this thread's last `startLogging`. */
let chosen: ((record: LogRecord) => void) | undefined;
let hasDefault = false;

function print({ level, message, nodeId }: LogRecord): void {
  const line = `quorumlite${nodeId === null ? "" : ` (${nodeId})`}: ${message}`;
  if (level === "error") console.error("%s", line);
  else if (level === "warning") console.warn("%s", line);
  else console.info("%s", line);
}

function deliver(): void {
  for (const r of native.takeLogRecords()) {
    (chosen ?? print)({ ...(r as LogRecord), nodeId: r.nodeId ?? null, index: r.index ?? null });
  }
}

// This follows the listener in native.ts, which closes the nodes.
process.on("exit", () => {
  if (isMainThread || chosen) deliver();
});

/** Prints warnings and errors, unless the application has called `startLogging`. */
export function startDefaultLogging(): void {
  if (!hasDefault) unwrap(native.startDefaultLogging(deliver));
  hasDefault = true;
}

/**
 * Calls `callback`, or else `console`, with log records at `level` and above; `"off"` stops logging.
 * Without this call, warnings and errors go to `console`. A later call replaces both arguments.
 * Nodes never wait for the callback: if it is slow, records are dropped and their number is logged.
 * It does not keep the process alive.
 */
export function startLogging(level: LogLevel, callback: (record: LogRecord) => void = print): void {
  const checked = text(level, "level");
  if (typeof callback !== "function") {
    throw new TypeError("callback must be a function that takes a record");
  }
  unwrap(native.startLogging(checked, deliver));
  chosen = callback;
}
