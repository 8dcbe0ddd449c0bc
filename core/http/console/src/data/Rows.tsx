import { useState } from "preact/hooks";
import type { SchemaObject } from "../api/schema";
import { query } from "../api/sql";
import { useAction, useLoad } from "../hooks";
import { useNode } from "../node";
import { link } from "../route";
import { Empty, ErrorNotice } from "../ui/basics";
import { Grid, PAGE_SIZE, Pager, RowDetails } from "../ui/Grid";
import { equal, toText, type Value } from "../values";
import { Filters } from "./Filters";
import { RowEditor } from "./RowEditor";
import {
  keyColumns,
  selectAll,
  selectCount,
  selectPage,
  selectRow,
  type Field,
  type StoredRow,
  type View,
} from "./statements";
import { parentLink, viewLink } from "./view";

interface Props {
  table: SchemaObject;
  schema: SchemaObject[];
  view: View;
  /** A new value reloads the rows. */
  revision: number;
  onChange(): void;
}

export function Rows({ table, schema, view, revision, onChange }: Props) {
  const { level, can } = useNode();
  const [dialog, setDialog] = useState<{ row?: StoredRow; column?: number }>();
  const opening = useAction();
  const columns = table.columns.map(({ name }) => name);
  const keyNames = keyColumns(table);
  const editable = keyNames.length > 0 && can("execute");

  // An extra row shows whether another page follows, so paging never waits for the count.
  const pageSql = selectPage(table, view, PAGE_SIZE + 1);
  const page = useLoad(
    async (signal) => {
      const rows = await query([pageSql], level, signal);
      return { rows: rows.slice(0, PAGE_SIZE), more: rows.length > PAGE_SIZE, offset: view.offset };
    },
    [pageSql, level, revision],
  );
  const countSql = selectCount(table, view);
  const total = useLoad(
    async (signal) => Number(toText((await query([countSql], level, signal))[0]![0]!)),
    [countSql, level, revision],
  );

  function show(change: Partial<View>) {
    location.hash = viewLink(table.name, { ...view, offset: 0, ...change });
  }

  function cycleSort(column: string) {
    const same = view.sort?.column === column;
    show({ sort: same && view.sort?.descending ? undefined : { column, descending: same } });
  }

  async function open(preview: Value[], column?: number) {
    const key = keyNames.map((name, i): Field => [name, preview[columns.length + i]!]);
    const [found] = await query(selectRow(table, key), level);
    if (!found) throw new Error("This row no longer exists.");
    const values = found.slice(0, columns.length);
    // Another row may have got its key.
    if (editable && !found.slice(columns.length).every((value, i) => equal(value, preview[i]!))) {
      onChange();
      throw new Error(
        "This row has changed or been replaced. Check the new list, and open it again.",
      );
    }
    setDialog((current) => current ?? { row: { key, values }, column });
  }

  const close = () => setDialog(undefined);
  return (
    <section class="card" aria-busy={page.loading}>
      <header class="row">
        <Filters table={table} filters={view.filters} onChange={(filters) => show({ filters })} />
        <a class="button quiet end" href={link("query", { sql: selectAll(table, view) })}>
          Open as query
        </a>
        {editable && (
          <button class="primary" onClick={() => setDialog({})}>
            Add row
          </button>
        )}
      </header>
      <ErrorNotice error={page.error ?? opening.error} />
      {!page.error &&
        (page.data ? (
          <>
            <Grid
              columns={columns}
              rows={page.data.rows}
              offset={page.data.offset}
              sort={view.sort}
              onSort={cycleSort}
              types={table.columns.map(({ type }) => type)}
              linkOf={(value, i) => parentLink(schema, table.columns[i]!, value)}
              onOpen={
                keyNames.length ? (row, column) => opening.run(() => open(row, column)) : undefined
              }
            />
            <Pager
              offset={page.data.offset}
              more={page.data.more}
              shown={page.data.rows.length}
              total={total.loading || total.error ? undefined : total.data}
              onMove={(offset) => show({ offset })}
            />
          </>
        ) : (
          <Empty title="Loading…" />
        ))}
      {dialog && editable && (
        <RowEditor
          table={table}
          row={dialog.row}
          focused={dialog.column}
          onChange={onChange}
          onClose={close}
        />
      )}
      {dialog?.row && !editable && (
        <RowDetails columns={columns} row={dialog.row.values} onClose={close} />
      )}
    </section>
  );
}
