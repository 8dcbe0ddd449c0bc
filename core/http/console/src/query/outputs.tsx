// Each output sends its request once when it is mounted, and cancels it when it is unmounted.

import { useState } from "preact/hooks";
import { ApiError } from "../api/http";
import { query, send } from "../api/sql";
import { useStream } from "../api/stream";
import type { Result } from "../api/types";
import { duration, plural } from "../format";
import { useLoad } from "../hooks";
import { useNode } from "../node";
import { Badge, Card, Empty, ErrorNotice, Notice, StreamBadge } from "../ui/basics";
import { toText } from "../values";
import { statementRanges } from "./editor";
import { ResultCard } from "./ResultCard";

export interface OutputProps {
  sql: string;
  level: string;
  limit: number;
  onDone(): void;
}

export function Results({ sql, level, limit, onDone }: OutputProps) {
  const { can } = useNode();
  const { data, error } = useLoad(async (signal) => {
    const endpoint = !can("execute") ? "query" : can("query") ? "request" : "execute";
    const start = performance.now();
    const results = await send(
      endpoint,
      [[sql]],
      { level, max_rows: String(limit) },
      signal,
    ).finally(onDone);
    const ms = performance.now() - start;
    // Results are labelled only if the editor and SQLite agree on the number of statements.
    const ranges = statementRanges(sql);
    const statements =
      ranges.length === results.length ? ranges.map(({ from, to }) => sql.slice(from, to)) : [];
    return { results, statements, ms };
  }, []);
  if (!data) return error ? <ErrorNotice error={error} /> : <Empty title="Running…" />;
  return (
    <>
      <p class="muted" role="status">
        {plural(data.results.length, "result")} in {duration(data.ms)}{" "}
        {data.results.some(({ error }) => error) && <Badge tone="bad">Stopped at an error</Badge>}
      </p>
      {data.results.map((result, i) => (
        <ResultCard title={`Result ${i + 1}`} statement={data.statements[i]} result={result} />
      ))}
    </>
  );
}

export function LiveResult({ sql, limit, paused }: OutputProps & { paused: boolean }) {
  const [result, setResult] = useState<Result>();
  const source = { path: `/api/watch?exact&max_rows=${limit}`, body: [sql] };
  const stream = useStream(paused ? undefined : source, { rows: setResult });
  if (stream.error instanceof ApiError && stream.error.code === "FORBIDDEN_WRITE_IN_QUERY") {
    return (
      <Notice tone="warn" title="A live query cannot write">
        Switch Live off to run this statement.
      </Notice>
    );
  }
  if (stream.error) return <ErrorNotice error={stream.error} />;
  if (!result) return paused ? null : <Empty title="Running…" />;
  return (
    <ResultCard title="Result" result={result} badge={!paused && <StreamBadge {...stream} />} />
  );
}

export function Plan({ sql, level }: OutputProps) {
  const { data, error } = useLoad(
    (signal) => query([`EXPLAIN QUERY PLAN ${sql}`], level, signal),
    [],
  );
  if (!data) return error ? <ErrorNotice error={error} /> : <Empty title="Running…" />;
  return (
    <Card title="Query plan">
      {data.length ? (
        <div class="body plan">
          <Steps steps={data.map((row) => row.map(toText))} parent="0" />
        </div>
      ) : (
        <Empty title="This statement searches no table" />
      )}
    </Card>
  );
}

/** A step has the columns id, parent, notused and detail. */
function Steps({ steps, parent }: { steps: string[][]; parent?: string }) {
  const children = steps.filter((step) => step[1] === parent);
  if (!children.length) return null;
  return (
    <ul>
      {children.map(([id, , , detail]) => (
        <li>
          <code>{detail}</code>
          {id !== parent && <Steps steps={steps} parent={id} />}
        </li>
      ))}
    </ul>
  );
}
