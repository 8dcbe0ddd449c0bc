/** Unpacks the outcomes of native calls: values, errors and cancellations. */

import { AbortError, QuorumliteError } from "./errors.js";
import { type Cancellation, type Outcome, type Pending, native } from "./native.js";

/** The value, or the error thrown. */
export function unwrap<T>(outcome: Outcome<T>): T {
  if (outcome.failure) {
    throw new QuorumliteError(outcome.failure);
  }
  return outcome.value as T;
}

// Abort callbacks. Calls share one listener per signal, because Node.js warns above ten.
interface Waiting {
  actions: Set<() => void>;
  listener: () => void;
}
const waiting = new WeakMap<AbortSignal, Waiting>();

/** Has `action` run when `signal` is aborted, until the returned function is called. */
export function onAbort(signal: AbortSignal, action: () => void): () => void {
  let entry = waiting.get(signal);
  if (entry === undefined) {
    const actions = new Set<() => void>();
    const listener = () => {
      waiting.delete(signal);
      for (const each of actions) each();
    };
    entry = { actions, listener };
    signal.addEventListener("abort", listener, { once: true });
    waiting.set(signal, entry);
  }
  const { actions, listener } = entry;
  actions.add(action);
  return () => {
    actions.delete(action);
    if (actions.size === 0) {
      signal.removeEventListener("abort", listener);
      if (waiting.get(signal)?.listener === listener) waiting.delete(signal);
    }
  };
}

/**
 * Starts a call and waits until it ends or `signal` aborts. A result that arrives despite the abort
 * goes to `abandoned`.
 */
export async function call<T>(
  signal: AbortSignal | undefined,
  start: (cancel: Cancellation | undefined) => Pending<T>,
  abandoned?: (value: T) => void,
): Promise<T> {
  if (signal === undefined) {
    return unwrap(await start(undefined));
  }
  if (signal.aborted) {
    throw new AbortError(signal.reason);
  }
  const cancellation = new native.Cancellation();
  const { promise: aborted, reject } = Promise.withResolvers<never>();
  const forget = onAbort(signal, () => {
    cancellation.cancel();
    reject(new AbortError(signal.reason));
  });
  let pending: Pending<T> | undefined;
  try {
    pending = start(cancellation);
    return unwrap(await Promise.race([pending, aborted]));
  } catch (e) {
    if (abandoned !== undefined) {
      const arrived = (late?: Outcome<T>) => late?.value !== undefined && abandoned(late.value);
      Promise.resolve(pending).then(arrived, () => {});
    }
    throw e;
  } finally {
    forget();
  }
}
