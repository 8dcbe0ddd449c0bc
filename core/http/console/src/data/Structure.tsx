import type { Column, SchemaObject } from "../api/schema";
import { Card, Table } from "../ui/basics";
import { Sql } from "../ui/Sql";

const properties = ({ primaryKey, notNull, generated, references }: Column) =>
  [
    primaryKey && "primary key",
    notNull && "not null",
    generated && "generated",
    references && `references ${references.table}`,
  ]
    .filter(Boolean)
    .join(", ");

export function Structure({ table, schema }: { table: SchemaObject; schema: SchemaObject[] }) {
  const own = (type: string) =>
    schema.filter((object) => object.type === type && object.table === table.name);
  const sections = { Definition: [table], Indexes: own("index"), Triggers: own("trigger") };
  return (
    <>
      <Card title="Columns">
        <Table title="Columns" headings={["Name", "Type", "Default", "Properties"]}>
          {table.columns.map((column) => (
            <tr>
              <th scope="row">{column.name}</th>
              <td>
                <code>{column.type}</code>
              </td>
              <td data-label={column.default ? "Default" : undefined}>
                <code>{column.default}</code>
              </td>
              <td class="muted">{properties(column)}</td>
            </tr>
          ))}
        </Table>
      </Card>
      {Object.entries(sections).map(
        ([title, objects]) =>
          objects.length > 0 && (
            <Card title={title}>
              <div class="body stack">
                {objects.map(({ sql }) => (
                  <Sql text={sql} />
                ))}
              </div>
            </Card>
          ),
      )}
    </>
  );
}
