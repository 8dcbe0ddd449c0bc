/** `quorumlite/sqlite`: the API of node:sqlite, on every supported Node.js version. */

export type { ColumnDefinition as StatementColumnMetadata } from "../blocking/prepared.js";
export { DatabaseSync, backup } from "./database.js";
export { StatementSync } from "./statement.js";
export type { SQLTagStore } from "./tags.js";
export type * from "./types.js";
