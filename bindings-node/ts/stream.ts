/** `RowStream`: an async iterator over a query's rows. */

import { ClosableIterator } from "./closable-iterator.js";
import type { NativeStream } from "./native.js";
import { call, onAbort } from "./outcome.js";
import { toObjects, toRowsSync } from "./rows.js";
import type { Row, Rows } from "./types.js";

/** The number of rows per fetch. */
const BATCH = 500;

/** Yields the rows of a native stream in batches, and closes it. */
export async function* batches<R>(
  from: NativeStream,
  signal?: AbortSignal,
): AsyncGenerator<Rows<R>> {
  try {
    for (;;) {
      const rows = await call(signal, (cancel) => from.nextRows(BATCH, cancel));
      if (rows === null) return;
      yield toRowsSync<R>(rows);
    }
  } finally {
    from.close();
  }
}

// Only this package can make a RowStream.
const MADE_BY_QUERY = Symbol("made by queryStream");

/** Makes the public form of a stream; `signal` ends it. */
export let toStream: <R>(from: NativeStream, signal: AbortSignal | undefined) => RowStream<R>;

/**
 * The rows of `node.queryStream`: for `for await`, `Readable.from`, and whatever takes an async
 * iterator. It ends with its last row, when the loop is left, when it is closed, and with its node.
 */
export class RowStream<R = Row> extends ClosableIterator<R> {
  readonly #native: NativeStream;
  readonly #signal: AbortSignal | undefined;
  #columns: readonly string[] | undefined;
  #rows: R[] = [];
  #next = 0;
  #ended = false;
  /** Stops listening to the signal. */
  #forget: () => void = () => {};
  /** The fetch in progress, if any. */
  #fetching: Promise<void> | undefined;

  static {
    toStream = (from, signal) => new RowStream(MADE_BY_QUERY, from, signal);
  }

  private constructor(token: symbol, from: NativeStream, signal: AbortSignal | undefined) {
    super();
    if (token !== MADE_BY_QUERY) {
      throw new TypeError("RowStream has no public constructor: use await node.queryStream(sql)");
    }
    this.#native = from;
    this.#signal = signal;
    if (signal !== undefined) {
      // A long-lived signal must not keep a discarded stream alive.
      const stream = new WeakRef(from);
      this.#forget = onAbort(signal, () => stream.deref()?.close());
      // If the signal has already aborted, its event will not fire again.
      if (signal.aborted) from.close();
    }
  }

  /** The names of the columns, in order. */
  get columns(): readonly string[] {
    this.#columns ??= this.#native.columns;
    return this.#columns;
  }

  /** The next row. Calls that do not wait for each other get their rows in order. */
  async next(): Promise<IteratorResult<R, undefined>> {
    for (;;) {
      if (this.#signal?.aborted && !this.#ended) this.#fetching ??= this.#fetch();
      if (!this.#fetching && this.#next < this.#rows.length) {
        return { done: false, value: this.#rows[this.#next++] as R };
      }
      if (this.#ended) return { done: true, value: undefined };
      this.#fetching ??= this.#fetch();
      await this.#fetching;
    }
  }

  async #fetch(): Promise<void> {
    try {
      const rows = await call(this.#signal, (cancel) => this.#native.nextRows(BATCH, cancel));
      if (this.#ended) return;
      if (rows === null) {
        this.close();
      } else {
        this.#next = 0;
        this.#rows = toObjects<R>(rows);
      }
    } catch (e) {
      // A closed stream reports no errors.
      if (this.#ended) return;
      this.close();
      throw e;
    } finally {
      this.#fetching = undefined;
    }
  }

  /** Ends the read; `next` is done then. Further calls do nothing. */
  close(): void {
    this.#ended = true;
    this.#rows = [];
    this.#next = 0;
    this.#forget();
    this.#native.close();
  }
}
