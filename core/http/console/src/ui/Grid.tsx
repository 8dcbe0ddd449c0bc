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
  /** The declared type of each column. */
  types?: string[];
  rows: Value[][];
  /** The number of rows before this page. */
  offset: number;
  sort?: Sort;
  onSort?(column: string): void;
  /** Replaces the read-only view of a row. */
  onOpen?(row: Value[], column?: number): void;
  linkOf?(value: Value, column: number): string | undefined;
}

/** One page of rows. Values beyond `columns` are not shown. */
export function Grid({ columns, types, rows, offset, sort, onSort, onOpen, linkOf }: Props) {
  const [opened, setOpened] = useState<Value[]>();
  const open: Props["onOpen"] = onOpen ?? setOpened;
  const alignment = columns.map((_, i) => {
    const stored = rows.map((row) => typeOf(row[i] ?? null)).filter((type) => type !== "null");
    const numeric = stored.length && stored.every((type) => type === "integer" || type === "real");
    return numeric ? "numeric" : undefined;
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
                  {types?.[i] && <small class="muted">{types[i]}</small>}
                </th>
              ))}
            </tr>
          </thead>
          <tbody>
            {rows.map((row, r) => (
              <tr>
                <th scope="row">
                  <button
                    aria-label={`Open row ${offset + r + 1}`}
                    title="Open this row"
                    onClick={() => open(row)}
                  >
                    <span class="open-icon" />
                  </button>
                </th>
                {columns.map((_, i) => (
                  <td class={alignment[i]} onDblClick={() => open(row, i)}>
                    <Cell value={row[i] ?? null} href={linkOf?.(row[i] ?? null, i)} />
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
    <footer class="row pager">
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
      <button
        disabled={!more || !total}
        onClick={() => onMove(Math.floor((total! - 1) / PAGE_SIZE) * PAGE_SIZE)}
      >
        Last
      </button>
    </footer>
  );
}
