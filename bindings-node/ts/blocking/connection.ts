/**
 * `Connection`: a blocking session. `compat/` and `sqlite/` build the APIs of better-sqlite3 and
 * node:sqlite on it, and `sqlite3/` opens its sessions with it. This folder depends on none of them.
 */

import { statSync } from "node:fs";
import * as check from "../arguments.js";
import { type Failure, QuorumliteError } from "../errors.js";
import {
  type ConnectionSettings,
  type NativeConnection,
  type NativeNode,
  type NativeStream,
  type Outcome,
  type Plain,
  type Step,
  native,
} from "../native.js";
import { type Node, nativeOf } from "../node.js";
import {
  chosenConsistency,
  isClustered,
  sessionOptions,
  withSqliteDefaults,
} from "../session-options.js";
import type { NodeOptions, StatementInfo } from "../types.js";
import { Functions, type UserFunction } from "./functions.js";
import type { ConnectionOptions } from "./options.js";
import { QueryCache } from "./query-cache.js";
import { findRedirected } from "./redirected.js";

/** Makes the error that the users of a driver expect. */
export type Translate = (error: QuorumliteError) => Error;

const SQLITE_CANTOPEN = 14;

/** An error in SQLite's form, raised by the driver itself. */
export function sqliteError(code: string, sqliteCode: number, message: string): QuorumliteError {
  const rest = { retryable: false, leader: null };
  return new QuorumliteError({ kind: "Config", code, message, sqliteCode, ...rest });
}

/** The path is missing or is not a database. */
export function cannotOpen(reason: string): QuorumliteError {
  return sqliteError("SQLITE_CANTOPEN", SQLITE_CANTOPEN, `unable to open database file: ${reason}`);
}

/** A blocking session. */
export class Connection {
  readonly node: NativeNode;
  readonly native: NativeConnection;
  readonly queries: QueryCache;
  readonly translate: Translate;
  isOpen = true;
  /** True while a user-defined function runs; no other statement may start. */
  isBusy = false;
  readonly #ownsNode: boolean;
  readonly #functions = new Functions();

  /** Borrows an open node, or opens and owns one in a directory. */
  constructor(
    source: string | Node,
    options: ConnectionOptions,
    readOnly: boolean,
    translate: Translate,
    settings: ConnectionSettings = { foreignKeys: true, doubleQuotedStrings: false },
  ) {
    this.translate = translate;
    const redirected = typeof source === "string" && findRedirected(source);
    this.#ownsNode = typeof source === "string" && !redirected;
    if (!this.#ownsNode && options.node !== undefined) {
      throw new TypeError("the node is already open: omit the 'node' option");
    }
    if (redirected) this.node = this.unwrap(redirected.node());
    else if (typeof source === "string") this.node = this.#open(source, options.node);
    else this.node = nativeOf(source);
    // A program with one connection meets no other writer on SQLite, so it does not retry.
    const mode = isClustered(this.node) && !readOnly ? "immediate" : "deferred";
    const { consistency, idleTimeoutMs, transactionMode = mode } = options;
    const session = withSqliteDefaults(this.node, { consistency, idleTimeoutMs, transactionMode });
    try {
      this.native = this.unwrap(
        native.connect(this.node, { ...sessionOptions(session), ...settings }),
      );
    } catch (e) {
      if (this.#ownsNode) native.closeBlocking(this.node);
      throw e;
    }
    this.queries = new QueryCache(this.native);
  }

  #open(dir: string, options: NodeOptions | undefined): NativeNode {
    if (statSync(dir, { throwIfNoEntry: false })?.isFile()) {
      throw this.translate(
        cannotOpen(
          `${dir} is a file, but a node needs a directory; pass a new path with the option ` +
            `{ node: { boot: ${JSON.stringify(dir)} } } to import the file`,
        ),
      );
    }
    const checked = check.openOptions(dir, options);
    if ((checked.signal ?? checked.dates ?? checked.native.bigint) !== undefined) {
      throw new TypeError(
        "'signal', 'dates' and 'bigint' are options of open(), not of a synchronous driver",
      );
    }
    const node = this.unwrap(native.openBlocking(checked.native));
    chosenConsistency.set(node, options?.consistency);
    return node;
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

  /**
   * Runs a statement. Its first rows stay in the native connection; if there are more, it returns a
   * stream that the caller must close. With `inline`, a read is first tried on this thread.
   */
  execute(
    sql: string,
    names: string[] | null = null,
    values: Plain[] = [],
    inline = false,
  ): NativeStream | undefined {
    const started = this.native.start(sql, names, values, inline);
    const step = started && this.#follow(started);
    if (step?.failure !== undefined) throw this.#error(step.failure);
    return step?.rest;
  }

  /** Runs a statement to its end and discards its rows. Returns the number of changed rows. */
  run(sql: string, names: string[] | null = null, values: Plain[] = []): number {
    const rest = this.execute(sql, names, values);
    const changes = this.native.takeChanges();
    while (rest !== undefined && this.unwrap(this.native.advance(rest)));
    return changes;
  }

  /** Runs user-defined functions until the statement ends, then rethrows their first exception. */
  #follow(step: Step): Step {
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
    return step;
  }

  /** Runs statements in order until one fails, calling `before` with each. */
  script(text: string, before?: (sql: string) => void): void {
    for (const sql of native.splitScript(text)) {
      before?.(sql);
      this.run(sql);
    }
  }

  /** Defines a function, replacing any with the same name and arity. */
  define(added: UserFunction): void {
    this.native.define(...this.#functions.add(added));
  }

  loadExtension(path: string, entryPoint: string | undefined): void {
    this.unwrap(this.native.loadExtension(path, entryPoint));
  }

  /** Rolls back any open transaction. Further calls do nothing. */
  close(): void {
    if (!this.isOpen) return;
    this.isOpen = false;
    this.unwrap(this.native.close());
    if (this.#ownsNode) this.unwrap(native.closeBlocking(this.node));
  }
}
