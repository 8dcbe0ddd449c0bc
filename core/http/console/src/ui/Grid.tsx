import { useState } from "preact/hooks";
import { count } from "../format";
import { typeOf, type Value } from "../values";
import { Empty, Scroll } from "./basics";
import { Cell } from "./Cell";
import { Dialog } from "./Dialog";

export const PAGE_SIZE = 100;

export interface Sort {
  column: string;
  descending: boolean;
}

interface Props {
  columns: string[];
  rows: Value[][];
  /** The number of rows before this page. */
  offset: number;
  sort?: Sort;
  onSort?(column: string): void;
  /** Replaces the read-only view of a row. */
  onOpen?(row: Value[]): void;
}

/** One page of rows. Values beyond `columns` are not shown. */
export function Grid({ columns, rows, offset, sort, onSort, onOpen }: Props) {
  const [opened, setOpened] = useState<Value[]>();
  const open = onOpen ?? setOpened;
  const alignment = columns.map((_, i) => {
    const type = typeOf(rows.find((row) => row[i] !== null)?.[i] ?? null);
    return type === "integer" || type === "real" ? "numeric" : undefined;
  });
  const direction = sort?.descending ? "descending" : "ascending";
  return (
    <>
      <Scroll key={offset} title="Rows">
        <table class="grid">
          <thead>
            <tr>
              <th>
                <span class="visually-hidden">Row</span>
              </th>
              {columns.map((name, i) => (
                <th class={alignment[i]} aria-sort={sort?.column === name ? direction : undefined}>
                  {onSort ? <button onClick={() => onSort(name)}>{name}</button> : name}
                </th>
              ))}
            </tr>
          </thead>
          <tbody>
            {rows.map((row, r) => (
              <tr onDblClick={() => open(row)}>
                <th scope="row">
                  <button
                    aria-label={`Open row ${offset + r + 1}`}
                    title="Open this row"
                    onClick={() => open(row)}
                  >
                    {offset + r + 1}
                  </button>
                </th>
                {columns.map((_, i) => (
                  <td class={alignment[i]}>
                    <Cell value={row[i] ?? null} />
                  </td>
                ))}
              </tr>
            ))}
          </tbody>
        </table>
      </Scroll>
      {!rows.length && <Empty title="No rows" />}
      {opened && <RowDetails columns={columns} row={opened} onClose={() => setOpened(undefined)} />}
    </>
  );
}

export function RowDetails({
  columns,
  row,
  onClose,
}: {
  columns: string[];
  row: Value[];
  onClose(): void;
}) {
  return (
    <Dialog title="Row" onClose={onClose}>
      <dl class="details stack">
        {columns.map((name, i) => (
          <div>
            <dt class="muted">
              {name} · {typeOf(row[i] ?? null)}
            </dt>
            <dd>
              <Cell value={row[i] ?? null} full />
            </dd>
          </div>
        ))}
      </dl>
    </Dialog>
  );
}

interface PagerProps {
  offset: number;
  shown: number;
  total?: number;
  more: boolean;
  onMove(offset: number): void;
}

export function Pager({ offset, shown, total, more, onMove }: PagerProps) {
  return (
    <footer class="row">
      <span class="muted" role="status">
        {shown ? `${count(offset + 1)}–${count(offset + shown)}` : "0"}
        {total !== undefined && ` of ${count(total)}`}
      </span>
      <button class="end" disabled={!offset} onClick={() => onMove(0)}>
        First
      </button>
      <button disabled={!offset} onClick={() => onMove(Math.max(0, offset - PAGE_SIZE))}>
        Previous
      </button>
      <button disabled={!more} onClick={() => onMove(offset + PAGE_SIZE)}>
        Next
      </button>
    </footer>
  );
}
