/** `Subscription`: iteration, abort and disposal for a native source of values. */

import * as check from "./arguments.js";
import { AbortError } from "./errors.js";
import type { NativeNode } from "./native.js";
import { inOrder } from "./order.js";
import { onAbort } from "./outcome.js";

/** Options for opening a subscription. */
export interface SubscriptionOptions {
  /** Closes the subscription. Pending and later calls of `next` reject with an `AbortError`. */
  signal?: AbortSignal | undefined;
}

/** Options of `next`. */
export interface NextOptions {
  /** Milliseconds to wait for a value; unlimited by default. */
  timeoutMs?: number | undefined;
}

/** The native calls behind a subscription. */
export interface Source<T> {
  /** Keeps the node alive: garbage collection would close it. */
  readonly node: NativeNode;
  /** Resolves to null after `timeout` seconds or `close`. */
  next(timeout: number | undefined): Promise<T | null>;
  close(): Promise<void>;
}

/**
 * A sequence of values for `for await` or `next`. Leaving the loop closes it, also on an error.
 * It keeps the process alive only while a call is pending.
 */
export class Subscription<T> implements AsyncIterable<T> {
  readonly #source: Source<T>;
  // Concurrent native calls could finish in any order.
  readonly #inOrder = inOrder();
  readonly #removeListener: (() => void) | undefined;
  #abortError: AbortError | undefined;
  #closing: Promise<void> | undefined;

  /** @internal */
  constructor(source: Source<T>, signal: AbortSignal | undefined) {
    this.#source = source;
    if (signal?.aborted) {
      this.#abort(signal.reason);
    } else if (signal !== undefined) {
      // A long-lived signal must not keep a discarded subscription alive.
      const weak = new WeakRef(this);
      this.#removeListener = onAbort(signal, () => {
        const subscription = weak.deref();
        if (subscription) subscription.#abort(signal.reason);
      });
    }
  }

  // A single call cannot be aborted: its value might already have been taken from the source.
  #abort(reason: unknown): void {
    this.#abortError = new AbortError(reason);
    // An explicit `close` still reports a failure.
    this.close().catch(() => {});
  }

  /**
   * Returns the next value, or null at the timeout or after `close`. Concurrent calls run one at a
   * time, in order. An error does not close the subscription.
   *
   * @throws {@link QuorumliteError} `Closed` if the node was closed.
   */
  async next(options?: NextOptions): Promise<T | null> {
    const { timeoutMs } = check.options(options, "next", ["timeoutMs"]);
    const timeout = check.duration(timeoutMs, "timeoutMs");
    try {
      const value = await this.#inOrder(() => this.#source.next(timeout));
      if (!this.closed) return value;
    } catch (e) {
      if (!this.closed) throw e;
    }
    if (this.#abortError) throw this.#abortError;
    return null;
  }

  /** Ends the subscription and any loop over it. Further calls return the same promise. */
  close(): Promise<void> {
    this.#removeListener?.();
    return (this.#closing ??= this.#source.close());
  }

  /** Whether the subscription was closed or aborted. */
  get closed(): boolean {
    return this.#closing !== undefined;
  }

  /** Iterates over the values, for `for await`. */
  [Symbol.asyncIterator](): AsyncIterableIterator<T, undefined, undefined> {
    // Not a generator, whose `return` would wait for a pending `next`.
    const finish = async () => {
      await this.close();
      return { done: true, value: undefined } as const;
    };
    const fail = async (error: unknown) => {
      await this.close().catch(() => {});
      throw error;
    };
    return {
      next: async () => {
        const value = await this.next().catch(fail);
        return value === null ? finish() : { done: false, value };
      },
      return: finish,
      throw: fail,
      [Symbol.asyncIterator]() {
        return this;
      },
    };
  }

  /** Closes the subscription at the end of an `await using` block. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}
