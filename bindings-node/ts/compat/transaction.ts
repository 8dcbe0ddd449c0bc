/** Implements `database.transaction(work)`. */

import type { Callable } from "../blocking/functions.js";
import type { Database } from "./database.js";
import type { State } from "./state.js";

const BEGINS = {
  default: "BEGIN",
  deferred: "BEGIN DEFERRED",
  immediate: "BEGIN IMMEDIATE",
  exclusive: "BEGIN EXCLUSIVE",
};
const SAVEPOINT = '"quorumlite.compat"';

function isThenable(value: unknown): boolean {
  return typeof (value as PromiseLike<unknown> | null | undefined)?.then === "function";
}

function wrapped(state: State, begin: string, work: Callable): Callable {
  const { connection } = state;
  const send = (sql: string) => {
    state.checkMayRead();
    state.log?.call(undefined, sql);
    connection.run(sql);
  };
  return function (this: unknown, ...args: unknown[]) {
    const isNested = connection.inTransaction;
    send(isNested ? `SAVEPOINT ${SAVEPOINT}` : begin);
    try {
      const result: unknown = Reflect.apply(work, this, args);
      if (isThenable(result)) throw new TypeError("Transaction function cannot return a promise");
      send(isNested ? `RELEASE ${SAVEPOINT}` : "COMMIT");
      return result;
    } catch (e) {
      // Some errors have already ended the transaction.
      if (connection.inTransaction) {
        send(isNested ? `ROLLBACK TO ${SAVEPOINT}` : "ROLLBACK");
        if (isNested) send(`RELEASE ${SAVEPOINT}`);
      }
      throw e;
    }
  };
}

/** The variant `default`; each has all of them as its properties. */
export function transaction(database: Database, state: State, work: Callable): unknown {
  const variants = Object.entries(BEGINS).map(
    ([name, begin]) => [name, wrapped(state, begin, work)] as const,
  );
  const properties = {
    ...Object.fromEntries(variants.map(([name, value]) => [name, { value }])),
    database: { value: database, enumerable: true },
  };
  return variants.map(([, variant]) => Object.defineProperties(variant, properties))[0];
}
