/** The files that `quorumlite/register` redirects, and their nodes. */

import { existsSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { type NativeNode, type Outcome, native } from "../native.js";

/** A redirected file. Its node stays open until this thread exits. */
export class RedirectedFile {
  #opened: Outcome<NativeNode> | undefined;
  #hasConnected = false;

  /** `position` is the index in `QUORUMLITE_DATABASES`. */
  constructor(
    readonly path: string,
    readonly position: number,
  ) {}

  /** Opens the node before the application asks for it. Blocks. */
  start(): Outcome<NativeNode> {
    return (this.#opened = native.redirectOpen(this.path, this.position, false));
  }

  /** The node for a new connection. Blocks the first time. */
  node(): Outcome<NativeNode> {
    // The application may have removed the folder with the database.
    if (this.#opened && this.#hasConnected && existsSync(this.path)) return this.#opened;
    const opened = native.redirectOpen(this.path, this.position, true);
    if (!opened.failure) [this.#opened, this.#hasConnected] = [opened, true];
    return opened;
  }
}

/** The files by their resolved paths. */
export const redirectedFiles = new Map<string, RedirectedFile>();

/** The redirected file that a path names, if any. */
export function findRedirected(path: string): RedirectedFile | undefined {
  if (redirectedFiles.size === 0 || path === "" || path === ":memory:") return undefined;
  return redirectedFiles.get(path) ?? redirectedFiles.get(native.redirectResolve(path));
}

/** The path and the `mode` in a file name or an SQLite URI (https://sqlite.org/uri.html). */
export function parseLocation(name: string): { path: string; mode: string } {
  const uri = /^file:([^?#]*)(?:\?([^#]*))?/.exec(name);
  if (!uri) return { path: name, mode: "rwc" };
  const [, path = "", query] = uri;
  const mode = new URLSearchParams(query).get("mode") ?? "rwc";
  try {
    return { path: path.startsWith("/") ? fileURLToPath(name) : decodeURIComponent(path), mode };
  } catch {
    // SQLite keeps a percent sign that starts no escape.
    return { path, mode };
  }
}
