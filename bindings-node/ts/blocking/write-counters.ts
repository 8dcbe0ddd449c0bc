/**
 * `WriteCounters`: the change counts and rowids of one transaction's writes. Reading one before the
 * commit can cause a conflict, so each is fetched only when the application reads it.
 */

import { inspect } from "node:util";
import type { NativeConnection } from "../native.js";
import type { Count } from "./connection.js";

/** The result of `run()`. */
export interface RunResult {
  changes: number | bigint;
  lastInsertRowid: number | bigint;
}

/** Without it the two would be printed as `[Getter]`. */
const PRINTED = {
  value(this: RunResult) {
    return { ...this };
  },
};

/** Lazily read counters. */
export class WriteCounters {
  readonly #native: NativeConnection;
  /** Set once the transaction has ended. */
  #numbers: BigInt64Array | undefined;

  constructor(from: NativeConnection) {
    this.#native = from;
  }

  /** The result of the write at this position. */
  result(index: number, changes: Count, rowid: Count): RunResult {
    const counters = this;
    const result = {
      get changes() {
        return changes(counters.#numbers?.[2 * index] ?? counters.#native.changes(index));
      },
      get lastInsertRowid() {
        return rowid(counters.#numbers?.[2 * index + 1] ?? counters.#native.rowid(index));
      },
    };
    return Object.defineProperty(result, inspect.custom, PRINTED);
  }

  /** Call this after the transaction ends and before the next statement, which discards the counters. */
  settle(): void {
    this.#numbers = this.#native.numbers();
  }
}
