/** `quorumlite/sqlite`: the API of node:sqlite in Node.js 26, on every supported version. */

export type { ColumnDefinition as StatementColumnMetadata } from "../blocking/prepared.js";
export { constants } from "./constants.js";
export { DatabaseSync as Database, DatabaseSync, backup } from "./database.js";
export { StatementSync as Statement, StatementSync } from "./statement.js";
export type { SQLTagStore } from "./tags.js";
export type * from "./types.js";
