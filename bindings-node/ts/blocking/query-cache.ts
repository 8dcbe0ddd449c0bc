/**
 * `QueryCache`: keeps query texts in the native connection. Passing the text on every call would
 * add a tenth to the time of a small read.
 */

import type { NativeConnection } from "../native.js";

/** When all slots are used, the oldest is replaced. */
const SLOTS = 256;
/** The core runs no longer text inline. */
const MAX_SQL_LENGTH = 4096;

/** A query and its limit recent slot. */
export interface CachedQuery {
  readonly text: string;
  readonly names: string[] | null;
  /** The names of its columns, as the native addon compares them. */
  readonly expected: string;
  slot: number;
}

/** Tracks the slots of the native connection. */
export class QueryCache {
  readonly #native: NativeConnection;
  readonly #all: CachedQuery[] = [];
  #next = 0;

  constructor(native: NativeConnection) {
    this.#native = native;
  }

  /** Ensures that `read` has a slot; returns false if it is too long. */
  keep(read: CachedQuery): boolean {
    if (this.#all[read.slot] === read) return true;
    if (read.text.length > MAX_SQL_LENGTH) return false;
    read.slot = this.#next;
    this.#next = (this.#next + 1) % SLOTS;
    this.#all[read.slot] = read;
    this.#native.keep(read.slot, read.text, read.names, read.expected);
    return true;
  }
}
