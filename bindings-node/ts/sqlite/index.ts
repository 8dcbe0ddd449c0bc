/** `quorumlite/sqlite`: in the shape of node:sqlite, on every Node.js that this package runs on. */

export type { ColumnDefinition as StatementColumnMetadata } from "../blocking/prepared.js";
export { DatabaseSync, backup } from "./database.js";
export { StatementSync } from "./statement.js";
export type { SQLTagStore } from "./tags.js";
export type * from "./types.js";
