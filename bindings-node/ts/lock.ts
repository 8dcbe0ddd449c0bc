/** `Lock`: a distributed lock. */

import * as check from "./arguments.js";
import { QuorumliteError } from "./errors.js";
import { type NativeLock, type NativeNode, native } from "./native.js";
import { call } from "./outcome.js";
import type { SignalOptions } from "./types.js";

/** Options for acquiring a lock. An aborted call holds nothing. */
export interface LockOptions extends SignalOptions {
  /** Milliseconds after the last renewal at which the lock expires: 100 ms to a day, 15 s by default. */
  ttlMs?: number | undefined;
  /** Milliseconds to wait for the lock; by default the node's timeout. */
  timeoutMs?: number | undefined;
}

// Only this module can make a Lock.
const MADE_BY_NODE = Symbol("made by lock");
let make: (name: string, from: NativeLock, node: NativeNode) => Lock;

/**
 * A lock acquired with `node.lock`. The node's threads renew it, even while the event loop is
 * blocked, until it is released or garbage collected, or its node closes. It does not keep the
 * process alive.
 */
export class Lock {
  /** The lock's name. */
  readonly name: string;
  /** The fencing token: greater than that of every earlier holder. */
  readonly token: number;
  /**
   * A SQL statement that fails with `LOCK_LOST` once the lock is released or taken over. Add it to
   * a batch or transaction to make the write conditional on the lock.
   */
  readonly guard: string;
  // Also keeps the node alive: garbage collection would close it.
  readonly #native: { lock: NativeLock; node: NativeNode };
  #signal: AbortSignal | undefined;

  static {
    make = (name, from, node) => new Lock(MADE_BY_NODE, name, from, node);
  }

  private constructor(token: symbol, name: string, lock: NativeLock, node: NativeNode) {
    if (token !== MADE_BY_NODE)
      throw new TypeError("Lock has no public constructor: use await node.lock(name)");
    this.name = name;
    this.token = lock.token;
    this.guard = lock.guard;
    this.#native = { lock, node };
  }

  /** Whether the lock is certainly held. This is a local check; once false, it stays false. */
  get held(): boolean {
    return this.#native.lock.held;
  }

  /** Aborts when the lock is lost or released, or its node closes. */
  get signal(): AbortSignal {
    return (this.#signal ??= signalOf(this.#native.lock, this.name));
  }

  /**
   * Releases the lock. Further calls do nothing.
   *
   * @throws {@link QuorumliteError} `LOCK_LOST` if it had expired, so another holder may have had it.
   */
  async release(): Promise<void> {
    await call(undefined, () => this.#native.lock.release());
  }

  /** Releases: `await using lock = await node.lock("name")`. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.release();
  }
}

function signalOf(lock: NativeLock, name: string): AbortSignal {
  const controller = new AbortController();
  const abort = () => controller.abort(new Error(`the lock "${name}" is no longer held`));
  if (lock.held) lock.whenLost(abort);
  else abort();
  return controller.signal;
}

/** Acquires a lock; returns null if it is held and `wait` is false. */
export async function takeLock(
  node: NativeNode,
  name: string,
  options: unknown,
  wait: boolean,
): Promise<Lock | null> {
  const o = check.options(options, wait ? "lock" : "tryLock", ["ttlMs", "timeoutMs", "signal"]);
  const ttl = check.duration(o.ttlMs, "ttlMs");
  const timeout = check.duration(o.timeoutMs, "timeoutMs");
  const taken = await call(
    check.signal(o.signal),
    (cancel) => native.takeLock(node, check.text(name, "name"), ttl, timeout, wait, cancel),
    (late) => void late?.release(),
  );
  return taken && make(name, taken, node);
}

/** Runs `work`, and releases `lock` however that ends. */
export async function whileHeld<T>(
  lock: Lock,
  work: (lock: Lock) => T | PromiseLike<T>,
): Promise<T> {
  let result: T;
  try {
    result = await work(lock);
  } catch (e) {
    await lock.release().catch(() => {});
    throw e;
  }
  await lock.release();
  return result;
}

/** Yields the current holder, then each change. */
export async function* watchLock(node: NativeNode, name: string, signal: AbortSignal | undefined) {
  let holder = await call(signal, (cancel) =>
    native.lockHolder(node, check.text(name, "name"), cancel),
  );
  for (;;) {
    const known = holder?.token;
    yield holder;
    try {
      holder = await call(signal, (cancel) => native.nextHolder(node, name, known, cancel));
    } catch (e) {
      if (e instanceof QuorumliteError && e.kind === "Closed") return;
      throw e;
    }
  }
}
