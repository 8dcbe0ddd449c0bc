/** The `constants` of node:sqlite. Libraries import them even if they use no authorizer or changesets. */

/** Numbers consecutive names of SQLite's C API. */
function numbered(prefix: string, first: number, names: string): Record<string, number> {
  return Object.fromEntries(names.split(/\s+/).map((name, i) => [prefix + name, first + i]));
}

const AUTHORIZER_ACTIONS = `COPY CREATE_INDEX CREATE_TABLE CREATE_TEMP_INDEX CREATE_TEMP_TABLE
  CREATE_TEMP_TRIGGER CREATE_TEMP_VIEW CREATE_TRIGGER CREATE_VIEW DELETE DROP_INDEX DROP_TABLE
  DROP_TEMP_INDEX DROP_TEMP_TABLE DROP_TEMP_TRIGGER DROP_TEMP_VIEW DROP_TRIGGER DROP_VIEW INSERT
  PRAGMA READ SELECT TRANSACTION UPDATE ATTACH DETACH ALTER_TABLE REINDEX ANALYZE CREATE_VTABLE
  DROP_VTABLE FUNCTION SAVEPOINT RECURSIVE`;

/** SQLite's codes for changeset conflicts and authorizers. */
export const constants: Readonly<Record<string, number>> = {
  ...numbered("SQLITE_CHANGESET_", 0, "OMIT REPLACE ABORT"),
  ...numbered("SQLITE_CHANGESET_", 1, "DATA NOTFOUND CONFLICT CONSTRAINT FOREIGN_KEY"),
  ...numbered("SQLITE_", 0, "OK DENY IGNORE"),
  ...numbered("SQLITE_", 0, AUTHORIZER_ACTIONS),
};
