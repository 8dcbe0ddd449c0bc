// For `import`: the same constructor that `require` returns.
import Database from "./index.js";

export default Database;
export const SqliteError: typeof Database.SqliteError = Database.SqliteError;
export type Options = Database.Options;
