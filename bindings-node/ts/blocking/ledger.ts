/**
 * `Ledger`: the numbers of the writes of one transaction. A number that was read before the commit has to be the same
 * at the commit, or that is a conflict. Most callers of `run()` read none, so none is fetched before it is read.
 */

import { inspect } from "node:util";
import type { NativeConnection } from "../native.js";
import type { Count } from "./connection.js";

/** What `run()` gives. */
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

/** See the module's documentation. */
export class Ledger {
  readonly #native: NativeConnection;
  /** Once the transaction has ended. */
  #numbers: BigInt64Array | undefined;

  constructor(from: NativeConnection) {
    this.#native = from;
  }

  /** That of the write at `place`. */
  result(place: number, changes: Count, rowid: Count): RunResult {
    const ledger = this;
    const result = {
      get changes() {
        return changes(ledger.#numbers?.[2 * place] ?? ledger.#native.changes(place));
      },
      get lastInsertRowid() {
        return rowid(ledger.#numbers?.[2 * place + 1] ?? ledger.#native.rowid(place));
      },
    };
    return Object.defineProperty(result, inspect.custom, PRINTED);
  }

  /** To be called when the transaction has ended, before the next statement lets the native half forget it. */
  settle(): void {
    this.#numbers = this.#native.numbers();
  }
}
