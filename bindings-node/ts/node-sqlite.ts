/** `quorumlite/sqlite`: the module `node:sqlite`, on the database of a node. */

import * as driver from "node:sqlite";
import * as check from "./arguments.js";
import { type FileOptions, NodeFile } from "./node-file.js";
import { Database } from "./database.js";
import { firstOfAll, isWriteWithRows } from "./single-row.js";

/** The options of `node:sqlite`, and those of the node. */
export type DatabaseSyncOptions = driver.DatabaseSyncOptions & FileOptions;

/** A `DatabaseSync` of `node:sqlite` whose commits are replicated. */
export class DatabaseSync extends driver.DatabaseSync {
  readonly #acquire: () => NodeFile;
  readonly #path: string;
  #file: NodeFile | undefined;
  #isConnected = false;

  /** Opens a data directory or `":memory:"`, or borrows an open node or database. It blocks until the node is open. */
  constructor(source: string | Uint8Array | URL | Database, options?: DatabaseSyncOptions) {
    const name = source instanceof Uint8Array ? Buffer.from(source).toString() : source;
    const where = name instanceof Database ? name : check.path(name, "path") || ":memory:";
    const acquire = () => new NodeFile(where, options, options?.readOnly === true);
    // Invalid options must fail before the node opens, because nothing could release it then.
    new driver.DatabaseSync(":memory:", { ...options, open: false });
    const file = acquire();
    super(file.path, { ...options, open: false });
    [this.#acquire, this.#path, this.#file] = [acquire, file.path, file];
    if (options?.open !== false) this.#connect();
  }

  override open(): void {
    if (this.#isConnected) super.open();
    else this.#connect();
  }

  #connect(): void {
    const file = this.#file ?? this.#acquire();
    this.#file = undefined;
    const scratch = () => new driver.DatabaseSync(":memory:", { allowExtension: true });
    file.connect(scratch, () => {
      if (file.path !== this.#path) throw new Error("the closed database is gone: open a new one");
      super.open();
      return this;
    });
    [this.#file, this.#isConnected] = [file, true];
  }

  override prepare(...args: Parameters<driver.DatabaseSync["prepare"]>): driver.StatementSync {
    const statement = super.prepare(...args);
    if (isWriteWithRows(args[0])) statement.get = firstOfAll;
    return statement;
  }

  override createTagStore(
    ...args: Parameters<driver.DatabaseSync["createTagStore"]>
  ): driver.SQLTagStore {
    const store = super.createTagStore(...args);
    const get = store.get.bind(store);
    store.get = (strings, ...values) =>
      isWriteWithRows(String(strings)) ? store.all(strings, ...values)[0] : get(strings, ...values);
    return store;
  }

  override close(): void {
    super.close();
    this.#release();
  }

  override [Symbol.dispose](): void {
    if (this.#isConnected) this.close();
    else this.#release();
  }

  #release(): void {
    const file = this.#file;
    [this.#file, this.#isConnected] = [undefined, false];
    file?.release();
  }
}

export { DatabaseSync as Database };
export { StatementSync, StatementSync as Statement, backup, constants } from "node:sqlite";
/** The class of what `createSession` returns. `@types/node` declares only its instances. */
export const Session: abstract new () => Session = Reflect.get(driver, "Session");
export type Session = driver.Session;
