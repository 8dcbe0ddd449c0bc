/** `State`: shared by a database and its statements. It rejects calls whenever better-sqlite3 would. */

import type { Connection } from "../blocking/connection.js";
import { BUSY, NOT_OPEN } from "./error.js";
import type { Mapped } from "./values.js";

/** The state of one database. */
export class State {
  readonly connection: Connection;
  readonly mapped: Mapped;
  /** How many iterators are open. */
  iterators = 0;
  unsafe = false;
  safeIntegers = false;
  /** Tells `verbose` of a statement; undefined without that option. */
  readonly log: ((sql: string) => void) | undefined;

  constructor(
    connection: Connection,
    mapped: Mapped,
    verbose: ((sql: string) => unknown) | undefined,
  ) {
    this.connection = connection;
    this.mapped = mapped;
    if (verbose === undefined) return;
    this.log = (sql) => {
      connection.isBusy = true;
      try {
        verbose(sql);
      } finally {
        connection.isBusy = false;
      }
    };
  }

  checkOpen(): void {
    if (!this.connection.isOpen) throw new TypeError(NOT_OPEN);
  }

  /** Throws inside a user-defined function. */
  checkNotBusy(): void {
    if (this.connection.isBusy) throw new TypeError(BUSY);
  }

  checkNoIterators(): void {
    if (this.iterators > 0) throw new TypeError(BUSY);
  }

  checkMayRead(): void {
    this.checkOpen();
    this.checkNotBusy();
  }

  checkMayWrite(): void {
    this.checkMayRead();
    if (!this.unsafe) this.checkNoIterators();
  }
}
