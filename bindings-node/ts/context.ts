/** `Context`: what a database shares with its transactions and sessions. */

import type { NativeNode } from "./native.js";
import type { Dates, StatementEvent } from "./types.js";

export interface Context {
  readonly native: NativeNode;
  /** The name of the database. */
  readonly database: string;
  readonly dates: Dates | undefined;
  /** All databases of a node share this object. */
  readonly hook: { current?: ((event: StatementEvent) => void) | undefined };
}

/** The context of a database, for the rest of this package. */
export let contextOf: (handle: Handle) => Context;

/** Only this package can make a `Database` or a `Node`. */
export const MADE_BY_OPEN = Symbol("made by open");

/** The base class of `Database`. */
export class Handle {
  readonly #context: Context;

  static {
    contextOf = (handle) => handle.#context;
  }

  /** @internal */
  constructor(token: symbol, context: Context) {
    if (token !== MADE_BY_OPEN) {
      const name = new.target.name;
      throw new TypeError(`${name} has no public constructor: use open(dir, options)`);
    }
    this.#context = context;
  }
}
