/** `ClosableIterator`: the part of the async iterator protocol that our streams share. */

/** An async iterator that releases what it holds however a `for await` loop ends. */
export abstract class ClosableIterator<T> implements AsyncIterableIterator<
  T,
  undefined,
  undefined
> {
  /** The next item. */
  abstract next(): Promise<IteratorResult<T, undefined>>;

  /** Ends the stream; `next` is done then. Further calls do nothing. */
  abstract close(): void;

  /** Closes the stream when a `for await` loop exits early. */
  return(): Promise<IteratorResult<T, undefined>> {
    this.close();
    return Promise.resolve({ done: true, value: undefined });
  }

  /** Closes, and rejects with `error`. */
  throw(error?: unknown): Promise<IteratorResult<T, undefined>> {
    this.close();
    return Promise.reject(error);
  }

  /** Returns the stream itself, for `for await`. */
  [Symbol.asyncIterator](): this {
    return this;
  }

  /** Closes the stream at the end of the block that declared it with `await using`. */
  [Symbol.asyncDispose](): Promise<void> {
    this.close();
    return Promise.resolve();
  }
}
