/** Reports each statement to the function of `node.onStatement`. */

import { performance } from "node:perf_hooks";
import type { Context } from "./context.js";
import type { NativeSql } from "./native.js";
import type { Soon } from "./outcome.js";

/** One statement's text, or a batch. */
export type Traced = string | readonly NativeSql[];

/** Runs a statement, and reports it when it has ended. */
export function traced<T>(context: Context, sql: Traced, run: () => Soon<T>): Soon<T> {
  return context.hook.current === undefined ? run() : reporting(context, sql, run);
}

async function reporting<T>(context: Context, sql: Traced, run: () => Soon<T>): Promise<T> {
  const began = performance.now();
  let error: Error | null = null;
  try {
    return await run();
  } catch (e) {
    throw (error = e as Error);
  } finally {
    report(context, sql, began, error);
  }
}

/** As `traced`, for a statement that blocks. */
export function tracedSync<T>(context: Context, sql: string, run: () => T): T {
  if (context.hook.current === undefined) return run();
  const began = performance.now();
  let error: Error | null = null;
  try {
    return run();
  } catch (e) {
    throw (error = e as Error);
  } finally {
    report(context, sql, began, error);
  }
}

function report({ hook, database }: Context, of: Traced, began: number, error: Error | null) {
  const durationMs = performance.now() - began;
  const sql = typeof of === "string" ? of : of.map(([text]) => text).join("; ");
  try {
    const result: unknown = hook.current?.({ sql, database, durationMs, error });
    if (result instanceof Promise) result.catch(warn);
  } catch (e) {
    warn(e);
  }
}

/** A fault in the hook must neither end the process, nor make a committed write look like a failed one. */
function warn(fault: unknown): void {
  process.emitWarning(`the function of onStatement has failed: ${fault}`, "QuorumliteWarning");
}
