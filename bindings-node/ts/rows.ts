/** From native rows, which are arrays, to objects. Those of a large result are made piece by piece. */

import { setImmediate as turn } from "node:timers/promises";
import type { NativeResult, NativeRows, NativeTransactionResult } from "./native.js";
import type { ExecuteResult, Row, Rows, TransactionResult, Value } from "./types.js";

function toObject(columns: readonly string[], values: readonly Value[]): Row {
  const row: Row = {};
  for (let i = 0; i < columns.length; i++) {
    const column = columns[i] as string;
    const value = values[i] as Value;
    if (column === "__proto__") {
      // An assignment would replace the row's prototype.
      Object.defineProperty(row, column, {
        value,
        enumerable: true,
        configurable: true,
        writable: true,
      });
    } else {
      row[column] = value;
    }
  }
  return row;
}

function addArray(this: unknown[], ...values: Value[]): void {
  this.push(values);
}

/** Makes `objects` of the next piece; tells whether there are more. */
function takePiece({ columns, rows, pieces }: NativeRows, objects: Row[]): boolean {
  const more = pieces?.take(addArray, rows) ?? false;
  for (let i = objects.length; i < rows.length; i++) {
    objects.push(toObject(columns, rows[i] as Value[]));
  }
  return more;
}

function finished<R>(from: NativeRows, objects: Row[]): Rows<R> {
  // Not enumerable, so that the array compares and prints like any other.
  Object.defineProperty(objects, "columns", { value: from.columns });
  Object.defineProperty(objects, "declaredTypes", { value: from.declaredTypes });
  Object.defineProperty(objects, "arrays", { value: from.rows });
  return objects as unknown as Rows<R>;
}

/** The public form of rows, made in one go. */
export function toRowsNow<R>(from: NativeRows): Rows<R> {
  const objects: Row[] = [];
  while (takePiece(from, objects));
  return finished(from, objects);
}

/** The same; between two pieces the event loop turns. */
export function toRows<R>(from: NativeRows): Rows<R> | Promise<Rows<R>> {
  return from.pieces === undefined ? toRowsNow(from) : inPieces(from);
}

async function inPieces<R>(from: NativeRows): Promise<Rows<R>> {
  const objects: Row[] = [];
  while (takePiece(from, objects)) await turn();
  return finished(from, objects);
}

/** The public form of a write's result. */
export async function toResult<R>(from: NativeResult): Promise<ExecuteResult<R>> {
  return { ...from, rows: await toRows<R>(from.rows) };
}

/** The public form of the result of a write in a transaction: neither of its numbers is looked at before it is read. */
export async function toTransactionResult<R>(
  from: NativeTransactionResult,
): Promise<TransactionResult<R>> {
  return {
    get rowsAffected() {
      return from.rowsAffected();
    },
    get lastInsertRowid() {
      return from.lastInsertRowid();
    },
    rows: await toRows<R>(from.rows()),
  };
}
