import type { SchemaObject } from "../api/schema";
import { Card, Scroll } from "../ui/basics";

/** The tables and their columns, for reference while writing a query. */
export function Tables({ tables }: { tables: SchemaObject[] }) {
  if (!tables.length) return null;
  return (
    <Card title="Tables">
      <Scroll title="Columns of each table">
        {tables.map(({ name, columns }) => (
          <details key={name}>
            <summary>{name}</summary>
            {columns.map(({ name, type }) => (
              <p class="row">
                <code>{name}</code> <small class="muted end">{type}</small>
              </p>
            ))}
          </details>
        ))}
      </Scroll>
    </Card>
  );
}
