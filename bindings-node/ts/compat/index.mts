// For `import`: the same constructor that `require` returns.
import Database from "./index.js";

export default Database;
export { SqliteError } from "./error.js";
export type { ColumnDefinition } from "../blocking/prepared.js";
export type { Database } from "./database.js";
export type Statement<
  Parameters extends unknown[] | {} = unknown[],
  Result = unknown,
> = Database.Statement<Parameters, Result>;
export type * from "./types.js";
