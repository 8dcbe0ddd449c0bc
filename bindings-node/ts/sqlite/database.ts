/** `DatabaseSync` and `backup`, compatible with node:sqlite. */

import { existsSync } from "node:fs";
import { dirname, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { Connection, cannotOpen } from "../blocking/connection.js";
import * as image from "../blocking/image.js";
import type { ConnectionOptions } from "../blocking/options.js";
import type { ConnectionSettings } from "../native.js";
import { Node } from "../node.js";
import { coded, invalidState, invalidType, translate, unsupported } from "./errors.js";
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
  if (name !== "main") throw unsupported(`database ${String(name)}`, "only main exists");
}

/**
 * A blocking connection to a node. A read takes microseconds; a write waits until a majority has it
 * on disk. Connections to one directory share a node, also across workers and processes.
 */
export class DatabaseSync {
  readonly #source: string | Node;
  readonly #options: ConnectionOptions;
  readonly #readOnly: boolean;
  /** The PRAGMAs to run on each new connection. */
  readonly #pragmas: string;
  readonly #initial: ConnectionSettings;
  readonly #settings: check.Settings;
  readonly #allowsExtensions: boolean;
  #loadsExtensions: boolean;
  #connection: Connection | undefined;

  static {
    connectionOf = (database) => database.#open();
  }

  /** Opens a directory, `":memory:"`, or a connection to a node that is open. */
  constructor(source: Path | Node, options?: DatabaseSyncOptions) {
    this.#source = source instanceof Node ? source : path(source) || ":memory:";
    const o = check.options(options);
    if (Object.keys(o.limits ?? {}).length > 0) {
      throw unsupported("limits for one connection", "COMPAT.md lists the limits of every node");
    }
    const timeout = o.timeout ?? 0;
    if (!Number.isInteger(timeout)) throw invalidType("options.timeout", "an integer", timeout);
    this.#initial = {
      foreignKeys: check.flag(o, "enableForeignKeyConstraints", true),
      doubleQuotedStrings: check.flag(o, "enableDoubleQuotedStringLiterals"),
    };
    this.#options = { ...o };
    this.#readOnly = check.flag(o, "readOnly");
    this.#pragmas =
      `PRAGMA busy_timeout = ${Math.max(0, Number(timeout))}; ` +
      `PRAGMA query_only = ${Number(this.#readOnly)}`;
    this.#settings = check.settings(o, check.DEFAULT_SETTINGS);
    this.#allowsExtensions = this.#loadsExtensions = check.flag(o, "allowExtension");
    if (check.flag(o, "open", true)) this.open();
  }

  /** Libraries identify node:sqlite by this property. */
  get [Symbol.for("sqlite-type")](): string {
    return "node:sqlite";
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
    const connection = new Connection(
      this.#source,
      this.#options,
      this.#readOnly,
      translate,
      this.#initial,
    );
    try {
      connection.script(this.#pragmas);
    } catch (e) {
      connection.close();
      throw e;
    }
    this.#connection = connection;
  }

  /** Rolls back any open transaction, and closes the node if this was its last handle. */
  close(): void {
    const connection = this.#idle();
    this.#connection = undefined;
    connection.close();
  }

  /** Closes it, unless it is closed: `using db = new DatabaseSync(dir)`. */
  [Symbol.dispose](): void {
    if (this.isOpen) this.close();
  }

  /** Runs a script's statements in order until one fails. Outside a transaction, each commits separately. */
  exec(sql: string): void {
    this.#idle().script(check.string(sql, "sql"));
  }

  /** Compiles the first statement of a text. */
  prepare(sql: string, options?: PrepareOptions): StatementSync {
    const connection = this.#idle();
    const settings = check.settings(check.options(options), this.#settings);
    return prepare(connection, check.string(sql, "sql"), settings);
  }

  /** Creates a cache of up to `maxSize` statements, used as tagged templates. */
  createTagStore(maxSize = 1000): SQLTagStore {
    this.#open();
    if (!Number.isInteger(maxSize)) throw invalidType("maxSize", "an integer", maxSize);
    return new SQLTagStore(this, maxSize);
  }

  /** Registers a user-defined function on this connection. SQLite's own functions cannot be overridden. */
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

  /** Returns the committed data as the bytes of a standard SQLite file. */
  serialize(name?: string): Uint8Array {
    checkMain(name);
    return check.exact(image.serialize(this.#idle())) as Uint8Array;
  }

  /** Replaces the content of a database in memory by that of the bytes of an SQLite file. */
  deserialize(bytes: Uint8Array, options?: { dbName?: string }): void {
    const connection = this.#idle();
    if (!(bytes instanceof Uint8Array)) throw invalidType("buffer", "a Uint8Array", bytes);
    checkMain(check.options(options).dbName);
    // SQLite would detach from the file and continue in memory. Here it would overwrite the data on
    // all nodes.
    if (this.#source !== ":memory:") {
      throw unsupported("deserialize() but into :memory:", "node.load(file) replaces the content");
    }
    if (bytes.length === 0) throw invalidType("buffer", "non-empty", bytes);
    if (connection.inTransaction) throw invalidState("a transaction is open");
    image.deserialize(connection, bytes);
  }

  /** Has no effect: defensive mode is always on. */
  enableDefensive(on: boolean): void {
    check.boolean(on, "active");
  }

  /**
   * Loads an SQLite extension, whose functions and collations this connection's reads can use.
   * sqlite-vec is built in and also works in writes, so loading it does nothing.
   */
  loadExtension(path: string, entryPoint?: string): void {
    const connection = this.#idle();
    if (!this.#loadsExtensions) throw invalidState("extension loading is not allowed");
    check.string(path, "path");
    try {
      connection.loadExtension(path, entryPoint);
    } catch (cause) {
      throw coded(new Error((cause as Error).message, { cause }), "ERR_LOAD_SQLITE_EXTENSION");
    }
  }

  /** Allows or disallows `loadExtension()`. Allowing it needs the option `allowExtension`. */
  enableLoadExtension(allow: boolean): void {
    check.boolean(allow, "allow");
    if (allow && !this.#allowsExtensions) {
      throw invalidState("extension loading needs the option allowExtension");
    }
    this.#loadsExtensions = allow;
  }

  /** Not supported: this and the following methods throw. */
  createSession(): never {
    throw unsupported("changesets", "writes are replicated automatically");
  }

  applyChangeset(_changeset: Uint8Array): never {
    return this.createSession();
  }

  createModule(_name: string, _options: unknown): never {
    throw unsupported("virtual tables in JavaScript", "pass the rows as JSON, to json_each(?)");
  }

  setAuthorizer(authorize: unknown): void {
    if (authorize === null) return;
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

/** Writes an online backup of the committed data to a standard SQLite file, and returns its page count. */
export function backup(source: DatabaseSync, to: Path, options?: BackupOptions): Promise<number> {
  if (!(source instanceof DatabaseSync)) throw invalidType("sourceDb", "a DatabaseSync", source);
  const { progress, ...o } = check.options(options);
  checkMain(o.source);
  checkMain(o.target);
  if (progress !== undefined && typeof progress !== "function") {
    throw invalidType("options.progress", "a function", progress);
  }
  const onProgress = (pages: number) =>
    void progress?.({ totalPages: pages, remainingPages: pages });
  return image.backup(connectionOf(source), path(to), progress && onProgress);
}
