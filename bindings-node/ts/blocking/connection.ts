/**
 * `Connection`: a session whose calls block. `compat/` and `sqlite/` give it the shapes of better-sqlite3 and
 * node:sqlite; nothing in this folder knows either of them.
 */

import { statSync } from "node:fs";
import * as check from "../arguments.js";
import { type Failure, QuorumliteError } from "../errors.js";
import {
  type NativeConnection,
  type NativeNode,
  type Outcome,
  type Plain,
  type Step,
  native,
} from "../native.js";
import { type Node, nativeOf } from "../node.js";
import type { StatementInfo } from "../types.js";
import { Functions, type UserFunction } from "./functions.js";
import { Ledger, type RunResult } from "./ledger.js";
import { Places } from "./places.js";

/** Makes the error that the users of a driver expect. */
export type Translate = (error: QuorumliteError) => Error;

const SQLITE_CANTOPEN = 14;

/** An error that SQLite would give, found without it. */
export function sqliteError(code: string, sqliteCode: number, message: string): QuorumliteError {
  const rest = { retryable: false, leader: null };
  return new QuorumliteError({ kind: "Config", code, message, sqliteCode, ...rest });
}

/** There is no database where one has to be, or something else is. */
export function cannotOpen(why: string): QuorumliteError {
  return sqliteError("SQLITE_CANTOPEN", SQLITE_CANTOPEN, `unable to open database file: ${why}`);
}

/** See the module's documentation. */
export class Connection {
  readonly node: NativeNode;
  readonly native: NativeConnection;
  readonly places: Places;
  readonly translate: Translate;
  isOpen = true;
  /** Code of the application runs on behalf of a statement: nothing else may be started. */
  isBusy = false;
  readonly #ownsNode: boolean;
  readonly #functions = new Functions();
  #ledger: Ledger | undefined;

  /** On a node that is open, which stays so; or on one of its own in a directory, with the options of `open`. */
  constructor(source: string | Node, options: unknown, translate: Translate) {
    this.translate = translate;
    this.#ownsNode = typeof source === "string";
    if (typeof source !== "string" && options !== undefined) {
      throw new TypeError("the node is open already: leave the option 'node' out");
    }
    this.node = typeof source === "string" ? this.#open(source, options) : nativeOf(source);
    this.native = this.unwrap(native.connect(this.node, { lossyText: true }));
    this.places = new Places(this.native);
  }

  #open(dir: string, options: unknown): NativeNode {
    if (statSync(dir, { throwIfNoEntry: false })?.isFile()) {
      throw this.translate(
        cannotOpen(
          `${dir} is a file, and a node lives in a directory; name a new one, and the option ` +
            `{ node: { boot: ${JSON.stringify(dir)} } } begins it with what is in the file`,
        ),
      );
    }
    const checked = check.openOptions(dir, options);
    if ((checked.signal ?? checked.dates ?? checked.native.bigint) !== undefined) {
      throw new TypeError(
        "'signal', 'dates' and 'bigint' are options of open(), not of a synchronous driver",
      );
    }
    return this.unwrap(native.openBlocking(checked.native));
  }

  /** The value, or the driver's error thrown. */
  unwrap<T>(outcome: Outcome<T>): T {
    if (outcome.failure) throw this.#error(outcome.failure);
    return outcome.value as T;
  }

  #error(failure: Failure): Error {
    return this.translate(new QuorumliteError(failure));
  }

  get inTransaction(): boolean {
    return this.isOpen && this.native.inTransaction();
  }

  describe(sql: string): StatementInfo {
    return this.unwrap(this.native.describe(sql));
  }

  /** Carries out a statement, whose rows the native half holds then. */
  execute(sql: string, names: string[] | null = null, values: Plain[] = [], writes = false): void {
    const step = this.native.start(sql, names, values, writes);
    if (step === null && this.#ledger === undefined) return;
    let failure: Failure | undefined;
    try {
      failure = this.#follow(step);
    } finally {
      this.#settle();
    }
    if (failure !== undefined) throw this.#error(failure);
  }

  /** Answers the calls of functions until the statement ends. What one of them throws is what that ends with. */
  #follow(step: Step): Failure | undefined {
    let thrown: { error: unknown } | undefined;
    while (step?.call !== undefined) {
      let value: Plain = null;
      this.isBusy = true;
      try {
        value = this.#functions.answer(step.call);
      } catch (error) {
        thrown ??= { error };
      }
      this.isBusy = false;
      step = this.native.answer(value, thrown !== undefined);
    }
    this.#functions.forgetGroups();
    if (thrown !== undefined) throw thrown.error;
    return step?.failure;
  }

  #settle(): void {
    if (this.#ledger === undefined || this.native.inTransaction()) return;
    this.#ledger.settle();
    this.#ledger = undefined;
  }

  /** The numbers of the statement that was just executed as one that writes. */
  result(changes: Count, rowid: Count): RunResult {
    const place = this.native.written() - 1;
    if (this.native.inTransaction()) {
      return (this.#ledger ??= new Ledger(this.native)).result(place, changes, rowid);
    }
    return {
      changes: changes(this.native.changes(place)),
      lastInsertRowid: rowid(this.native.rowid(place)),
    };
  }

  /** Carries out one statement after the other, up to the first that fails. `before` is told of each. */
  script(text: string, before?: (sql: string) => void): void {
    for (const sql of native.splitScript(text)) {
      before?.(sql);
      // As a write, for it may change the last rowid.
      this.execute(sql, null, [], true);
    }
  }

  /** Adds a function for reads, in the place of one with that name and number of arguments. */
  define(added: UserFunction): void {
    this.native.define(...this.#functions.add(added));
  }

  /** Rolls back what is open. Closing again is harmless. */
  close(): void {
    if (!this.isOpen) return;
    this.isOpen = false;
    this.unwrap(this.native.close());
    this.#settle();
    if (this.#ownsNode) this.unwrap(native.closeBlocking(this.node));
  }
}

/** Shows an integer as a driver does: `Number` or `BigInt`. */
export type Count = (integer: number | bigint) => number | bigint;
