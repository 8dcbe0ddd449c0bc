/**
 * `Places`: where the native half of a connection keeps the texts of its reads. To hand a text over each time would take a
 * tenth of the time of a small read.
 */

import type { NativeConnection } from "../native.js";

/** The oldest makes room for one more. */
const PLACES = 256;
/** The core answers no longer text at once. */
const LONGEST = 4096;

/** A read, and where it was kept last. */
export interface Kept {
  readonly text: string;
  readonly names: string[] | null;
  /** The names of its columns, as the native half compares them. */
  readonly expected: string;
  place: number;
}

/** See the module's documentation. */
export class Places {
  readonly #native: NativeConnection;
  readonly #all: Kept[] = [];
  #next = 0;

  constructor(native: NativeConnection) {
    this.#native = native;
  }

  /** Sees to it that `read` is at its place; false where it gets none. */
  keep(read: Kept): boolean {
    if (this.#all[read.place] === read) return true;
    if (read.text.length > LONGEST) return false;
    read.place = this.#next;
    this.#next = (this.#next + 1) % PLACES;
    this.#all[read.place] = read;
    this.#native.keep(read.place, read.text, read.names, read.expected);
    return true;
  }
}
