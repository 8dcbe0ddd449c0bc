/** Unpacks the outcomes of native calls: values, errors and cancellations. */

import { AbortError, QuorumliteError } from "./errors.js";
import { type Cancellation, type Failed, type Outcome, type Pending, native } from "./native.js";

/** The result of a call that may complete at once. A promise for it would cost more than the call. */
export type Soon<T> = T | Promise<T>;

/** Not `instanceof`: a native promise may belong to another realm. */
export function isPromise<T>(value: Soon<T>): value is Promise<T> {
  return typeof (value as Partial<Promise<T>> | undefined)?.then === "function";
}

/** Continues with `value`, at once if it is there. */
export function after<T, U>(value: Soon<T>, next: (value: T) => Soon<U>): Soon<U> {
  return isPromise(value) ? value.then(next) : next(value);
}

export function hasFailed<T>(outcome: Outcome<T>): outcome is Failed {
  return (outcome as Partial<Failed> | undefined)?.failedWith !== undefined;
}

/** The value, or the error thrown. */
export function unwrap<T>(outcome: Outcome<T>): T {
  if (hasFailed(outcome)) throw new QuorumliteError(outcome.failedWith);
  return outcome;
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

/** Starts a native call, which `cancel` ends. */
export type Start<T> = (cancel: Cancellation | undefined) => Pending<T>;

/** As `call`, but a call that completes at once returns or throws at once. */
export function callSoon<T>(
  signal: AbortSignal | undefined,
  start: Start<T>,
  abandoned?: (value: T) => void,
): Soon<T> {
  return signal === undefined ? after(start(undefined), unwrap) : call(signal, start, abandoned);
}

/**
 * Starts a call and waits until it ends or `signal` aborts. A result that arrives despite the abort
 * goes to `abandoned`.
 */
export async function call<T>(
  signal: AbortSignal | undefined,
  start: Start<T>,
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
      const arrived = (late?: Outcome<T>) =>
        late !== undefined && !hasFailed(late) && abandoned(late);
      Promise.resolve(pending).then(arrived, () => {});
    }
    throw e;
  } finally {
    forget();
  }
}
