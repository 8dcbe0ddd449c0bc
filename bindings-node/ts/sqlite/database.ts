/** `DatabaseSync` and `backup`, in the shape of node:sqlite's. */

import { existsSync } from "node:fs";
import { dirname, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { Connection, cannotOpen } from "../blocking/connection.js";
import * as image from "../blocking/image.js";
import { Node } from "../node.js";
import { invalidState, invalidType, translate, unsupported } from "./errors.js";
import { aggregate, scalar } from "./functions.js";
import { type StatementSync, checkNotBusy, prepare } from "./statement.js";
import { SQLTagStore } from "./tags.js";
import type {
  AggregateOptions,
  BackupOptions,
  DatabaseSyncOptions,
  FunctionOptions,
  PrepareOptions,
  SQLInputValue,
} from "./types.js";
import * as check from "./values.js";

type Path = string | Uint8Array | URL;
type Compute = (...values: any[]) => SQLInputValue | void;

let connectionOf: (database: DatabaseSync) => Connection;

function path(given: unknown): string {
  const name =
    given instanceof URL
      ? fileURLToPath(given)
      : given instanceof Uint8Array
        ? Buffer.from(given).toString()
        : given;
  if (typeof name === "string" && !name.includes("\0")) return name;
  throw invalidType("path", "a string, Uint8Array, or URL without null bytes", given);
}

function isMemory(name: string): boolean {
  return /^(:memory:$|file::memory:|file:.*[?&]mode=memory)/.test(name);
}

function checkMain(name: unknown = "main"): void {
  if (name !== "main") throw unsupported(`database ${String(name)}`, "there is only main");
}

/**
 * A connection to a node, whose calls block: a read for microseconds, a write until a majority has it on disk. Several
 * on one directory, also in workers, share its node.
 */
export class DatabaseSync {
  readonly #source: string | Node;
  readonly #node: unknown;
  readonly #readOnly: boolean;
  /** What each connection is told first. */
  readonly #pragmas: string;
  readonly #habits: check.Habits;
  #connection: Connection | undefined;

  static {
    connectionOf = (database) => database.#open();
  }

  /** Opens a directory, `":memory:"`, or a connection to a node that is open. */
  constructor(source: Path | Node, options?: DatabaseSyncOptions) {
    this.#source = source instanceof Node ? source : path(source) || ":memory:";
    const o = check.options(options);
    const timeout = o.timeout ?? 0;
    if (!Number.isInteger(timeout)) throw invalidType("options.timeout", "an integer", timeout);
    const keys = check.flag(o, "enableForeignKeyConstraints", true);
    this.#node = o.node;
    this.#readOnly = check.flag(o, "readOnly");
    this.#pragmas =
      `PRAGMA busy_timeout = ${Math.max(0, Number(timeout))}; ` +
      `PRAGMA foreign_keys = ${Number(keys)}; PRAGMA query_only = ${Number(this.#readOnly)}`;
    this.#habits = check.habits(o, check.HABITS);
    if (check.flag(o, "open", true)) this.open();
  }

  get isOpen(): boolean {
    return this.#connection !== undefined;
  }

  get isTransaction(): boolean {
    return this.#open().inTransaction;
  }

  /** After `close()`, or where it was made with `open: false`. */
  open(): void {
    if (this.isOpen) throw invalidState("database is already open");
    const dir = this.#directory();
    const needed = dir === null || this.#readOnly ? dir : dirname(dir);
    if (needed !== null && !existsSync(needed))
      throw translate(cannotOpen(`there is no ${needed}`));
    const connection = new Connection(this.#source, this.#node, translate);
    try {
      connection.script(this.#pragmas);
    } catch (e) {
      connection.close();
      throw e;
    }
    this.#connection = connection;
  }

  /** Rolls back what is open, and closes the node if this was its last handle. */
  close(): void {
    const connection = this.#idle();
    this.#connection = undefined;
    connection.close();
  }

  /** Closes it, unless it is closed: `using db = new DatabaseSync(dir)`. */
  [Symbol.dispose](): void {
    if (this.isOpen) this.close();
  }

  /** Runs the statements of a text in turn, up to the first that fails. Without a BEGIN each is a write of its own. */
  exec(sql: string): void {
    this.#idle().script(check.string(sql, "sql"));
  }

  /** Compiles the first statement of a text. */
  prepare(sql: string, options?: PrepareOptions): StatementSync {
    const connection = this.#idle();
    const habits = check.habits(check.options(options), this.#habits);
    return prepare(connection, check.string(sql, "sql"), habits);
  }

  /** For statements as tagged templates, of which it keeps `maxSize`. */
  createTagStore(maxSize = 1000): SQLTagStore {
    this.#open();
    if (!Number.isInteger(maxSize)) throw invalidType("maxSize", "an integer", maxSize);
    return new SQLTagStore(this, maxSize);
  }

  /** Defines a function for the reads of this connection. A name that SQL has keeps its meaning. */
  function(name: string, compute: Compute): void;
  function(name: string, options: FunctionOptions, compute: Compute): void;
  function(name: string, ...rest: unknown[]): void {
    this.#idle().define(scalar(name, rest));
  }

  /** Defines an aggregate or window function, likewise. */
  aggregate<T>(name: string, options: AggregateOptions<T>): void {
    this.#idle().define(aggregate(name, options));
  }

  /** The directory; null in memory, and for a node that was open. */
  location(name = "main"): string | null {
    this.#open();
    return check.string(name, "dbName") === "main" ? this.#directory() : null;
  }

  /** What is committed, as the bytes of a plain SQLite file. */
  serialize(name?: string): Uint8Array {
    checkMain(name);
    return check.exact(image.serialize(this.#idle())) as Uint8Array;
  }

  /** Replaces the content of a database in memory by that of the bytes of an SQLite file. */
  deserialize(bytes: Uint8Array, options?: { dbName?: string }): void {
    const connection = this.#idle();
    if (!(bytes instanceof Uint8Array)) throw invalidType("buffer", "a Uint8Array", bytes);
    checkMain(check.options(options).dbName);
    // SQLite leaves the file as it is, and goes on in memory: here the content of all nodes would be gone.
    if (this.#source !== ":memory:") {
      throw unsupported("deserialize() but into :memory:", "node.load(file) replaces the content");
    }
    if (bytes.length === 0) throw invalidType("buffer", "one with bytes in it", bytes);
    if (connection.inTransaction) throw invalidState("a transaction is open");
    image.deserialize(connection, bytes);
  }

  /** Has no effect: it always is. */
  enableDefensive(on: boolean): void {
    check.boolean(on, "active");
  }

  /** Not there: throws, and so do all that follow. */
  loadExtension(_path: string): never {
    throw unsupported("extensions", "every node has to compute the same");
  }

  enableLoadExtension(_allow: boolean): never {
    return this.loadExtension("");
  }

  createSession(): never {
    throw unsupported("changesets", "writes reach the other nodes by themselves");
  }

  applyChangeset(_changeset: Uint8Array): never {
    return this.createSession();
  }

  setAuthorizer(_authorize: unknown): never {
    throw unsupported("authorizer in Node.js", "the option readOnly refuses all writes");
  }

  #directory(): string | null {
    const source = this.#source;
    return typeof source !== "string" || isMemory(source) ? null : resolve(source);
  }

  #open(): Connection {
    if (this.#connection === undefined) throw invalidState("database is not open");
    return this.#connection;
  }

  #idle(): Connection {
    const connection = this.#open();
    checkNotBusy(connection);
    return connection;
  }
}

/** Writes what is committed into a plain SQLite file, while everything goes on; gives the number of its pages. */
export function backup(source: DatabaseSync, to: Path, options?: BackupOptions): Promise<number> {
  if (!(source instanceof DatabaseSync)) throw invalidType("sourceDb", "a DatabaseSync", source);
  const { progress, ...o } = check.options(options);
  checkMain(o.source);
  checkMain(o.target);
  if (progress !== undefined && typeof progress !== "function") {
    throw invalidType("options.progress", "a function", progress);
  }
  const tell = (pages: number) => void progress?.({ totalPages: pages, remainingPages: pages });
  return image.backup(connectionOf(source), path(to), progress && tell);
}
