/** `QueuedWrite`: a write that `node.enqueue` has accepted. */

import * as check from "./arguments.js";
import type { NativeQueuedWrite } from "./native.js";
import { call } from "./outcome.js";
import { toResult } from "./rows.js";
import type { ExecuteResult, Row, SignalOptions } from "./types.js";

// Only this package can make a QueuedWrite.
const MADE_BY_NODE = Symbol("made by enqueue");

/** Makes the public form of a queued write. */
export let toQueuedWrite: (from: NativeQueuedWrite) => QueuedWrite;

/** A write accepted by `node.enqueue`. It runs even if this object is discarded. */
export class QueuedWrite {
  readonly #native: NativeQueuedWrite;

  static {
    toQueuedWrite = (from) => new QueuedWrite(MADE_BY_NODE, from);
  }

  private constructor(token: symbol, from: NativeQueuedWrite) {
    if (token !== MADE_BY_NODE) {
      throw new TypeError("QueuedWrite has no public constructor: use await node.enqueue(sql)");
    }
    this.#native = from;
  }

  /**
   * Waits for the write, then returns its result or rejects with its error.
   *
   * @throws {@link QuorumliteError} As for `Node.execute`, except that the write is retried without
   * a timeout.
   */
  async wait<R = Row>(options?: SignalOptions): Promise<ExecuteResult<R>> {
    const signal = check.signalOption(options, "wait");
    return toResult<R>(await call(signal, (cancel) => this.#native.wait(cancel)));
  }
}
