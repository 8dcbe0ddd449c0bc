import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { save } from "../api/files";
import { errorOf } from "../api/sql";
import type { Result } from "../api/types";
import { plural } from "../format";
import { useAction } from "../hooks";
import { Badge, Card, ErrorNotice, Notice } from "../ui/basics";
import { Grid, PAGE_SIZE, Pager } from "../ui/Grid";
import { toCsv, toJson } from "./export";
import type { Fate } from "./transactions";
import { toXlsx } from "./xlsx";

export function ResultCard({
  title,
  statement,
  result,
  fate,
  badge,
}: {
  title: string;
  statement?: string;
  result: Result;
  fate?: Fate;
  badge?: ComponentChildren;
}) {
  const [wanted, setOffset] = useState(0);
  const exporting = useAction();
  const undone = fate && <Badge tone="warn">{fate}</Badge>;
  const { columns, values = [], rows_affected: changed = 0 } = result;
  const writes = changed > 0 || /^(INSERT|REPLACE|UPDATE|DELETE)\b/i.test(statement ?? "");
  if (result.error)
    return (
      <Card caption={statement} title={title}>
        <ErrorNotice error={errorOf(result)} />
      </Card>
    );
  if (!columns?.length)
    return (
      <Card
        caption={statement}
        title={title}
        actions={
          undone ?? (
            <span class="muted">{writes ? `${plural(changed, "row")} changed` : "Done"}</span>
          )
        }
      />
    );

  // A live result can shrink.
  const offset = wanted < values.length ? wanted : 0;
  const rows = values.slice(offset, offset + PAGE_SIZE);
  const size = plural(values.length, "row");
  const actions = (
    <>
      {badge}
      {undone}
      <span class="muted">{size}</span>
      <button
        aria-label="Export XLSX"
        onClick={() =>
          exporting.run(async () => save("result.xlsx", await toXlsx(columns, values)))
        }
      >
        XLSX
      </button>
      <button
        aria-label="Export CSV"
        onClick={() => save("result.csv", new Blob([toCsv(columns, values)]))}
      >
        CSV
      </button>
      <button
        aria-label="Export JSON"
        onClick={() => save("result.json", new Blob([toJson(columns, values)]))}
      >
        JSON
      </button>
    </>
  );
  return (
    <Card caption={statement} title={title} actions={actions}>
      <ErrorNotice error={exporting.error} />
      {result.truncated && (
        <Notice tone="warn" title={`Only the first ${size} were fetched`}>
          Raise the row limit to see or export more.
        </Notice>
      )}
      <Grid columns={columns} rows={rows} offset={offset} />
      {values.length > PAGE_SIZE && (
        <Pager
          offset={offset}
          shown={rows.length}
          total={values.length}
          more={offset + PAGE_SIZE < values.length}
          onMove={setOffset}
        />
      )}
    </Card>
  );
}
