/**
 * Runs short reads on the event loop's thread, because a thread switch costs ten times as much.
 *
 * Awaiting such a read does not yield, so a loop of them would starve timers and sockets. Once the
 * time budget is spent, reads use another thread until one completes through the event loop.
 */

import { performance } from "node:perf_hooks";
import type { Pending } from "./native.js";

/** The budget for inline reads per event loop iteration, in milliseconds. */
const BUDGET_MS = 1;

let spent = 0;

function resetBudget(): void {
  spent = 0;
}

/** Starts a call, telling it whether it may complete inline. */
export function maybeInline<T>(start: (may: boolean) => Pending<T>): Pending<T> {
  const begin = performance.now();
  const pending = start(spent < BUDGET_MS);
  if ("then" in pending) pending.then(resetBudget, resetBudget);
  // Charge a minimum, even if a test has frozen the clock.
  else spent += Math.max(performance.now() - begin, 0.002);
  return pending;
}
