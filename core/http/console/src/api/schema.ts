import { toText } from "../values";
import { query, send } from "./sql";

export interface Column {
  name: string;
  type: string;
  notNull: boolean;
  default: string;
  generated: boolean;
  /** The position in the primary key, from 1; or 0. */
  primaryKey: number;
  /** The parent of a foreign key on this column alone. An empty `column` means its primary key. */
  references?: { table: string; column: string };
}

export interface SchemaObject {
  type: "table" | "view" | "virtual" | "index" | "trigger";
  name: string;
  /** The table of an index or a trigger; otherwise the object's own name. */
  table: string;
  sql: string;
  withoutRowid: boolean;
  columns: Column[];
}

export const hasRows = ({ type }: SchemaObject) => type !== "index" && type !== "trigger";

const OBJECTS = `
  WITH list AS MATERIALIZED (SELECT name, type, wr FROM pragma_table_list WHERE schema = 'main')
  SELECT iif(s.type = 'table', list.type, s.type), s.name, list.name, s.sql, list.wr
  FROM sqlite_schema AS s JOIN list ON list.name = s.tbl_name COLLATE NOCASE
  WHERE s.name NOT GLOB 'sqlite_*' AND list.type <> 'shadow'
  ORDER BY s.name COLLATE NOCASE`;

const COLUMNS = `
  SELECT name, type, "notnull", dflt_value, hidden, pk, "table", "to" FROM pragma_table_xinfo(?1)
  LEFT JOIN (SELECT * FROM pragma_foreign_key_list(?1) GROUP BY id HAVING count(*) = 1) ON "from" = name
  WHERE hidden <> 1 GROUP BY cid ORDER BY cid`;

export async function loadSchema(level: string, signal: AbortSignal): Promise<SchemaObject[]> {
  const objects = (await query([OBJECTS], level, signal)).map((row): SchemaObject => {
    const [type, name = "", table = "", sql = "", withoutRowid] = row.map(toText);
    return {
      type: type as SchemaObject["type"],
      name,
      table,
      sql,
      withoutRowid: withoutRowid === "1",
      columns: [],
    };
  });
  const tables = objects.filter(hasRows);
  if (!tables.length) return objects;
  // One statement for each table, so that an invalid view does not hide the others.
  const results = await send(
    "query",
    tables.map(({ name }) => [COLUMNS, name]),
    { level },
    signal,
  );
  tables.forEach((table, i) => {
    table.columns = (results[i]?.values ?? []).map((row) => {
      const [name = "", type = "", notNull, fallback = "", hidden, key, parent, column = ""] =
        row.map(toText);
      return {
        name,
        type,
        notNull: notNull === "1",
        default: fallback,
        generated: hidden !== "0",
        primaryKey: Number(key),
        references: parent ? { table: parent, column } : undefined,
      };
    });
  });
  return objects;
}
