/** Runs asynchronous calls sequentially. */

import { type Soon, isPromise } from "./outcome.js";

/**
 * Starts a call after all earlier calls have finished: at once, if none is running. Otherwise
 * `onWait` runs at once.
 */
export interface InOrder {
  <T>(start: () => Promise<T>): Promise<T>;
  <T>(start: () => Soon<T>, onWait?: () => void): Soon<T>;
}

/** Creates an independent queue. `start` must not add to it before it returns. */
export function inOrder(): InOrder {
  /** Resolves when the last call has finished. Unset from then on. */
  let last: Promise<void> | undefined;

  // Awaiting the call, and nothing else, keeps the caller in the stack of its error.
  async function hold<T>(running: Promise<T>): Promise<T> {
    const { promise, resolve } = Promise.withResolvers<void>();
    last = promise;
    try {
      return await running;
    } finally {
      if (last === promise) last = undefined;
      resolve();
    }
  }

  return (<T>(start: () => Soon<T>, onWait?: () => void) => {
    if (last !== undefined) onWait?.();
    const result = last === undefined ? start() : last.then(start);
    return isPromise(result) ? hold(result) : result;
  }) as InOrder;
}
