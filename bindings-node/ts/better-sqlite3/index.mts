// For `import`: the same constructor that `require` returns.
import Database from "./index.js";

export default Database;
export const { SqliteError } = Database;
export type Options = Database.Options;
