/**
 * Reads that are answered on the thread of the event loop, since the way to another one takes ten times as long as they do.
 *
 * To await such a read does not let the loop turn: who does nothing else would keep timers and sockets waiting for ever. So
 * after a while reads go the long way, until one has come back through the loop.
 */

import { performance } from "node:perf_hooks";
import type { Pending } from "./native.js";

/** Milliseconds for such reads between two turns. */
const SHARE = 1;

let spent = 0;

function turned(): void {
  spent = 0;
}

/** Starts a call, and tells it whether it may answer at once. */
export function perhapsAtOnce<T>(start: (may: boolean) => Pending<T>): Pending<T> {
  const begin = performance.now();
  const pending = start(spent < SHARE);
  if ("then" in pending) pending.then(turned, turned);
  // Something, also where a test has stopped the clock.
  else spent += Math.max(performance.now() - begin, 0.002);
  return pending;
}
