/** Converts the arguments of `database.function` and `database.aggregate`. */

import { describe } from "../arguments.js";
import type { Callable, UserFunction } from "../blocking/functions.js";
import type { Plain } from "../native.js";
import { coded, invalidType } from "./errors.js";
import { checked, exact, flag, options, plain, string } from "./values.js";

/** The core's limit on function arguments. */
const MAX_ARGUMENTS = 127;

function callable(value: unknown, name: string): Callable {
  if (typeof value === "function") return value as Callable;
  throw invalidType(name, "a function", value);
}

function stored(value: unknown): Plain {
  const result = plain(value ?? null);
  if (result !== undefined) return result;
  const message = `Returned JavaScript value cannot be converted to a SQLite value: ${describe(value)}`;
  throw coded(new Error(message), "ERR_SQLITE_ERROR");
}

function common(name: unknown, o: Record<string, unknown>, count: number) {
  // The option is validated but has no effect.
  flag(o, "directOnly");
  const bigint = flag(o, "useBigIntArguments");
  const arity = flag(o, "varargs") ? undefined : count;
  if (arity !== undefined && !(Number.isInteger(arity) && arity >= 0 && arity <= MAX_ARGUMENTS)) {
    const message = `a function takes ${MAX_ARGUMENTS} arguments at most, not ${arity}`;
    throw coded(new RangeError(message), "ERR_OUT_OF_RANGE");
  }
  const deterministic = flag(o, "deterministic");
  const shown = bigint ? exact : checked;
  return { name: string(name, "name"), arity, deterministic, bigint, shown, stored };
}

/** `rest` is the function, or options and the function. */
export function scalar(name: unknown, rest: unknown[]): UserFunction {
  const [given, last] = rest.length < 2 ? [undefined, rest[0]] : rest;
  const call = callable(last, "function");
  return { ...common(name, options(given), call.length), call };
}

export function aggregate(name: unknown, given: unknown): UserFunction {
  const o = options(given);
  const { start } = o;
  if (start === undefined)
    throw invalidType("options.start", "a function or a primitive value", start);
  const step = callable(o.step, "options.step");
  const inverse = o.inverse === undefined ? undefined : callable(o.inverse, "options.inverse");
  return {
    ...common(name, o, Math.max(1, step.length, inverse?.length ?? 0) - 1),
    fold: {
      start: typeof start === "function" ? (start as Callable) : () => start,
      step,
      inverse,
      result: o.result === undefined ? (state) => state : callable(o.result, "options.result"),
    },
  };
}
