import type { SchemaObject } from "../api/schema";
import { query } from "../api/sql";
import { count } from "../format";
import { useLoad } from "../hooks";
import { useNode } from "../node";
import { Empty, ErrorNotice } from "../ui/basics";
import { Cell } from "../ui/Cell";
import { Dialog } from "../ui/Dialog";
import { isInvalidText, toText } from "../values";
import { equalTo, selectCommon, type Filter } from "./statements";

interface Props {
  table: SchemaObject;
  column: string;
  filters: Filter[];
  onChoose(filter: Filter): void;
  onClose(): void;
}

/** The most frequent values of a column among the filtered rows. */
export function CommonValues({ table, column, filters, onChoose, onClose }: Props) {
  const { level } = useNode();
  const { data, error } = useLoad(async (signal) => {
    const groups = await query([selectCommon(table, filters, column)], level, signal);
    return groups.map(([value = null, rows = null]) => ({ value, rows: Number(toText(rows)) }));
  }, []);
  return (
    <Dialog title={`Common values of ${column}`} onClose={onClose}>
      <ErrorNotice error={error} />
      {!error && !data?.length && <Empty title={data ? "No values" : "Counting…"} />}
      <div class="frequencies">
        {data?.map(({ value, rows }) => (
          <button
            type="button"
            disabled={isInvalidText(value)}
            style={{ backgroundSize: `${(100 * rows) / data[0]!.rows}%` }}
            onClick={(event) => {
              onChoose(equalTo(table, column, value));
              event.currentTarget.closest("dialog")!.close();
            }}
          >
            <Cell value={value} /> <span class="muted">{count(rows)}</span>
          </button>
        ))}
      </div>
    </Dialog>
  );
}
