/** Converts the arguments of `database.function` and `database.aggregate`. */

import { describe } from "../arguments.js";
import type { Callable, UserFunction } from "../blocking/functions.js";
import { exact, flag, options, plain, rounded, string } from "./values.js";

const MAX_ARGUMENTS = 100;

function callable(value: unknown, name: string): Callable {
  if (typeof value === "function") return value as Callable;
  throw new TypeError(`${name} must be a function, not ${describe(value)}`);
}

function optionalCallable(value: unknown, name: string): Callable | undefined {
  return value === undefined || value === null ? undefined : callable(value, name);
}

/** How many arguments the longest of `functions` takes after its first `own` ones. */
function arity(functions: (Callable | undefined)[], own: number): number {
  const lengths = functions.map((f) => (f === undefined ? 0 : f.length));
  if (!lengths.every((length) => Number.isInteger(length) && length >= 0)) {
    throw new TypeError("the length of the function must be a whole number");
  }
  const count = Math.max(own, ...lengths) - own;
  if (count <= MAX_ARGUMENTS) return count;
  throw new RangeError(`a function takes ${MAX_ARGUMENTS} arguments at most, not ${count}`);
}

function common(given: unknown, o: Record<string, unknown>, safeIntegers: boolean) {
  const name = string(given, "the name of a function");
  if (name === "") throw new TypeError("the name of a function must not be empty");
  // The option is validated but has no effect.
  flag(o, "directOnly");
  const bigint = flag(o, "safeIntegers", safeIntegers);
  const what = `the result of ${name}()`;
  return {
    name,
    deterministic: flag(o, "deterministic"),
    bigint,
    shown: bigint ? exact : rounded,
    stored: (value: unknown) => plain(value, what),
  };
}

/** `rest` is the function, or options and the function. */
export function scalar(name: unknown, rest: unknown[], safeIntegers: boolean): UserFunction {
  const [given, last] = typeof rest[0] === "function" ? [undefined, rest[0]] : rest;
  const o = options(given, "function");
  const call = callable(last, "the last argument");
  return {
    ...common(name, o, safeIntegers),
    arity: flag(o, "varargs") ? undefined : arity([call], 0),
    call,
  };
}

/** A step that returns nothing has mutated the state. */
function keeping(step: Callable): Callable {
  return (state: unknown, ...args: unknown[]) => {
    const next = step(state, ...args);
    return next === undefined ? state : next;
  };
}

export function aggregate(name: unknown, given: unknown, safeIntegers: boolean): UserFunction {
  const o = options(given, "aggregate");
  const start = "start" in o ? o.start : null;
  const step = callable(o.step, "the option step");
  const inverse = optionalCallable(o.inverse, "the option inverse");
  return {
    ...common(name, o, safeIntegers),
    arity: flag(o, "varargs") ? undefined : arity([step, inverse], 1),
    fold: {
      start: typeof start === "function" ? (start as Callable) : () => start,
      step: keeping(step),
      inverse: inverse && keeping(inverse),
      result: optionalCallable(o.result, "the option result") ?? ((state) => state),
    },
  };
}
