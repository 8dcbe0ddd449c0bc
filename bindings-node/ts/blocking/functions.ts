/** `Functions`: a connection's user-defined functions and the state of its running aggregates. */

import type { NativeCall, NativeDefinition, Plain } from "../native.js";
import type { Value } from "../types.js";

/** Any function. */
export type Callable = (...args: any[]) => unknown;

interface Defined {
  name: string;
  /** Undefined: any number of arguments. */
  arity: number | undefined;
  deterministic: boolean;
  /** Every INTEGER argument becomes a BigInt. Otherwise only unsafe integers do. */
  bigint: boolean;
  /** Converts an argument for the application. */
  shown(value: Value): unknown;
  /** Converts a result for SQLite; throws if it cannot be stored. */
  stored(value: unknown): Plain;
}

/** An aggregate function: each step gives the next state. With `inverse` it is a window function. */
export interface Fold {
  start(): unknown;
  step: Callable;
  inverse: Callable | undefined;
  result(state: unknown): unknown;
}

export type UserFunction = Defined & ({ call: Callable } | { fold: Fold });

/** The user-defined functions of one connection. */
export class Functions {
  readonly #all: UserFunction[] = [];
  /** The state of each group of the running statement. */
  readonly #groups = new Map<number, unknown>();
  /** Groups used as windows. SQLite finalizes them only to free them. */
  readonly #windows = new Set<number>();

  /** Adds a function and returns the definitions of all functions. */
  add(added: UserFunction): [definitions: NativeDefinition[], bigints: boolean[]] {
    const name = added.name.toLowerCase();
    const old = this.#all.findIndex(
      (f) => f.arity === added.arity && f.name.toLowerCase() === name,
    );
    this.#all[old < 0 ? this.#all.length : old] = added;
    const kind = (f: UserFunction) => {
      if ("call" in f) return f.deterministic ? "deterministic" : "function";
      return f.fold.inverse ? "window_fold" : "fold";
    };
    return [this.#all.map((f) => [kind(f), f.name, f.arity ?? -1]), this.#all.map((f) => f.bigint)];
  }

  /** Calls the user-defined function and propagates its exception. */
  answer([number, method, group, given]: NativeCall): Plain {
    const callee = this.#all[number] as UserFunction;
    const args = given.map(callee.shown);
    if ("call" in callee) return callee.stored(Reflect.apply(callee.call, undefined, args));
    const { start, step, inverse, result } = callee.fold;
    const state = this.#groups.get(group);
    switch (method) {
      case "start":
        this.#groups.set(group, start());
        return null;
      case "step":
        this.#groups.set(group, step(state, ...args));
        return null;
      case "inverse":
        this.#groups.set(group, inverse?.(state, ...args));
        return null;
      case "value":
        this.#windows.add(group);
        return callee.stored(result(state));
      default:
        this.#groups.delete(group);
        return this.#windows.delete(group) ? null : callee.stored(result(state));
    }
  }

  /** A statement that fails leaves its groups unfinished. */
  forgetGroups(): void {
    this.#groups.clear();
    this.#windows.clear();
  }
}
