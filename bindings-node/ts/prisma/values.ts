/** Converts values as Prisma's own adapters do, so that databases are portable. */

import { real } from "../arguments.js";
import type { Param, Rows, Value } from "../types.js";
import type { ColumnType, SqlQuery, SqlResultSet } from "./types.js";

const INT32 = 0;
const INT64 = 1;
const TEXT = 7;
const DATE_TIME = 10;
const BYTES = 13;
const SOME_NUMBER = 128;

/** The declared types by which Prisma knows a column, for each of its own. */
const DECLARED: [ColumnType, string][] = [
  [INT32, "INT,INTEGER,INT2,TINYINT,SMALLINT,MEDIUMINT,SERIAL"],
  [INT64, "BIGINT,INT8,UNSIGNED BIG INT"],
  [2, "FLOAT"],
  [3, "REAL,DOUBLE,DOUBLE PRECISION,NUMERIC"],
  [4, "DECIMAL"],
  [5, "BOOLEAN"],
  [TEXT, "TEXT,CLOB,CHARACTER,VARCHAR,NCHAR,NVARCHAR,VARYING CHARACTER,NATIVE CHARACTER"],
  [8, "DATE"],
  [9, "TIME"],
  [DATE_TIME, "DATETIME,TIMESTAMP"],
  [11, "JSONB"],
  [BYTES, "BLOB"],
];
const TYPES = new Map(
  DECLARED.flatMap(([type, names]) => names.split(",").map((n) => [n, type] as const)),
);

/** Of a column without such a type, by its first value. */
function typeOf(value: Value | undefined): ColumnType {
  if (value === undefined) return INT32;
  if (typeof value === "object") return BYTES;
  return typeof value === "string" ? TEXT : typeof value === "bigint" ? INT64 : SOME_NUMBER;
}

function shown(value: Value, type: ColumnType | undefined): unknown {
  if (typeof value !== "number" && typeof value !== "bigint") return value;
  const number = Number(value);
  if (type === DATE_TIME) return new Date(number).toISOString();
  if (typeof value === "bigint") return Number.isSafeInteger(number) ? number : String(value);
  return type === INT32 || type === INT64 ? Math.trunc(number) : number;
}

/** Of rows in which every INTEGER is a `bigint`. */
export function resultSet({ columns, declaredTypes, arrays }: Rows): SqlResultSet {
  const columnTypes = declaredTypes.map(
    (declared, i) =>
      TYPES.get(declared?.toUpperCase() ?? "") ??
      typeOf(arrays.find((row) => row[i] !== null)?.[i]),
  );
  const rows = arrays.map((row) => row.map((value, i) => shown(value, columnTypes[i])));
  return { columnNames: [...columns], columnTypes, rows };
}

/** Prisma sends values that JSON cannot hold as text. The session rejects invalid values. */
export function parameters({ args, argTypes }: SqlQuery, timesAsNumbers: boolean): Param[] {
  const time = (date: Date) =>
    timesAsNumbers ? date.getTime() : date.toISOString().replace(/Z$/, "+00:00");
  return args.map((arg, i) => {
    if (arg instanceof Date) return time(arg);
    if (typeof arg !== "string" && typeof arg !== "number") return arg as Param;
    switch (argTypes[i]?.scalarType) {
      case "int":
      case "bigint":
        return typeof arg === "string" ? BigInt(arg) : arg;
      case "float":
      case "decimal":
        return real(Number(arg));
      case "datetime":
        return time(new Date(arg));
      case "bytes":
        return Buffer.from(String(arg), "base64");
      default:
        return arg;
    }
  });
}
