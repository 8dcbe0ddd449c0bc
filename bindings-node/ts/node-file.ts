/** `NodeFile`: lets a real SQLite driver open the database of a node, through the VFS. */

import { existsSync } from "node:fs";
import * as check from "./arguments.js";
import { type NativeNode, libraryPath, native } from "./native.js";
import { contextOf } from "./context.js";
import { Database } from "./database.js";
import { startDefaultLogging } from "./logging.js";
import { hasFailed, unwrap } from "./outcome.js";
import type { Consistency, NodeOptions } from "./types.js";

/** The options that are added to those of a real driver. */
export interface FileOptions {
  /** The options of `open`, such as those for joining a cluster. */
  node?: NodeOptions | undefined;
  /** How fresh reads are. The default is the node's level. */
  consistency?: Consistency | undefined;
}

/** What the synchronous drivers have in common. */
interface Connection {
  prepare(sql: string): { get(): unknown };
  loadExtension(path: string): unknown;
  close(): unknown;
}

/** Adds the VFS to the SQLite of `scratch`, for the rest of the process, and closes `scratch`. */
function loadVfs(scratch: Connection): void {
  try {
    // SQLite derives the entry point from the name of the file.
    scratch.loadExtension(libraryPath);
  } finally {
    scratch.close();
  }
}

function exists(source: string): boolean {
  const dir = unwrap(native.dataDirectory(source));
  return dir === ":memory:" || existsSync(dir);
}

/** A node's database file. The node stays open until `release`, or until this is garbage collected. */
export class NodeFile {
  /** The path for the driver. */
  readonly path: string;
  readonly #node: NativeNode | undefined;
  /** Garbage collection of this could close its node. */
  readonly #borrowed: Database | undefined;
  readonly #pragma: string = "";

  /** Blocks until the node in the directory `source` is open. An open database is borrowed. */
  constructor(source: string | Database, options: FileOptions | undefined, mustExist: boolean) {
    check.refuseNodeOptions(options);
    const consistency = check.optional(options?.consistency, "consistency", check.text);
    if (source instanceof Database) {
      if (options?.node) throw new TypeError("the node is already open: omit the 'node' option");
      this.#borrowed = source;
      this.#node = contextOf(source).native;
    } else if (mustExist && !exists(source)) {
      // The driver then fails with its own error.
      this.path = source;
      return;
    } else {
      startDefaultLogging();
      this.#node = unwrap(native.openShared({ config: check.config(source, options?.node) }));
    }
    const file = native.driverFile(this.#node, consistency);
    if (hasFailed(file)) this.release();
    [this.path, this.#pragma] = unwrap(file);
  }

  /** Returns the connection that `open` makes to `path`. Its SQLite must be that of `scratch`. */
  connect<C extends Connection>(scratch: () => Connection, open: () => C): C {
    let connection: C | undefined;
    try {
      if (this.#node) loadVfs(scratch());
      connection = open();
      // Plain SQLite ignores the PRAGMA, and its writes would not be replicated.
      if (connection.prepare(this.#pragma).get() !== undefined) return connection;
      throw new Error(
        `the driver has opened ${this.path} without the VFS, so its writes would not be replicated`,
      );
    } catch (e) {
      connection?.close();
      this.release();
      throw e;
    }
  }

  /** Call it after the connection has closed. Further calls do nothing. */
  release(): void {
    if (this.#node && !this.#borrowed) unwrap(native.closeShared(this.#node));
  }
}
