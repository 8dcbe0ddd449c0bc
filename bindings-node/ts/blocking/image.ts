/** Copies the committed database to and from SQLite files and their bytes. */

import { closeSync, mkdtempSync, openSync, readFileSync, readSync } from "node:fs";
import { rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { native } from "../native.js";
import type { Bytes } from "../types.js";
import { type Connection, sqliteError } from "./connection.js";

const SQLITE_NOTADB = 26;
const HEADER = Buffer.from("SQLite format 3\0");
/** The page size of every node. */
const PAGE_BYTES = 4096;

function inTemporaryFile<T>(work: (path: string) => T): T {
  const folder = mkdtempSync(join(tmpdir(), "quorumlite-image-"));
  try {
    return work(join(folder, "image.db"));
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

export function serialize(connection: Connection): Bytes {
  return inTemporaryFile((path) => {
    connection.unwrap(native.backupBlocking(connection.node, path));
    return readFileSync(path);
  });
}

/** Replaces the contents of a new database. As in SQLite, an empty buffer is an empty database. */
export function deserialize(connection: Connection, image: Uint8Array): void {
  if (image.length === 0) return;
  inTemporaryFile((path) => {
    writeFileSync(path, image);
    connection.unwrap(native.loadBlocking(connection.node, path));
  });
}

/** Whether a backup would destroy a file that is neither empty nor a database. */
function isOtherFile(path: string): boolean {
  const found = statSync(path, { throwIfNoEntry: false });
  if (!found?.isFile() || found.size === 0) return false;
  const file = openSync(path, "r");
  try {
    const begin = Buffer.alloc(HEADER.length);
    readSync(file, begin);
    return !begin.equals(HEADER);
  } finally {
    closeSync(file);
  }
}

/**
 * Writes the file off the event loop and returns its page count. `progress` is called once
 * beforehand with an estimate; if it throws, nothing is written.
 */
export async function backup(
  connection: Connection,
  path: string,
  progress: ((pages: number) => void) | undefined,
): Promise<number> {
  if (isOtherFile(path)) {
    const message = `file is not a database: ${path} was not modified`;
    throw connection.translate(sqliteError("SQLITE_NOTADB", SQLITE_NOTADB, message));
  }
  const { node } = connection;
  if (progress !== undefined) {
    const local = { consistency: "session", maxStaleness: undefined, timeout: undefined };
    const counted = await node.query("PRAGMA page_count", [null, []], local, false, undefined);
    progress(Number(connection.unwrap(counted).rows[0]?.[0]));
  }
  const steps = connection.unwrap(node.backup(path, "sqlite", true, false, false, 0));
  for (;;) {
    const { done } = connection.unwrap(await steps.next(undefined));
    if (done) return done.bytes / PAGE_BYTES;
  }
}
