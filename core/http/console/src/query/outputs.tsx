// Each output sends its request once when it is mounted, and cancels it when it is unmounted.

import { useState } from "preact/hooks";
import { ApiError } from "../api/http";
import { query, recoverText, send } from "../api/sql";
import { useStream } from "../api/stream";
import type { Result } from "../api/types";
import { duration, plural } from "../format";
import { useLoad } from "../hooks";
import { useNode } from "../node";
import { Badge, Card, Empty, ErrorNotice, Notice, StreamBadge } from "../ui/basics";
import { toText } from "../values";
import { ResultCard } from "./ResultCard";
import { splitScript } from "./script";
import { fates } from "./transactions";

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
    const statements = splitScript(sql);
    const flags = { level, max_rows: String(limit) };
    const results = await send(endpoint, [[sql]], flags, signal)
      .then((results) =>
        statements.length === 1 && can("query")
          ? recoverText(results, [statements[0]!.sql], flags, signal)
          : results,
      )
      .finally(onDone);
    const ms = performance.now() - start;
    // The node may refuse a script for any of its statements, with a single result. A result after
    // the first error concerns the whole run.
    const isRefused = statements.length > 1 && results.length === 1;
    const ran = isRefused ? 0 : results.findIndex(({ error }) => error) + 1 || results.length;
    const captions = statements.slice(0, ran).map(({ from, to }) => sql.slice(from, to));
    return { results, captions, fates: fates(statements, results), ms };
  }, []);
  if (!data) return error ? <ErrorNotice error={error} /> : <Empty title="Running…" />;
  return (
    <>
      <p class="muted" role="status">
        {plural(data.results.length, "result")} in {duration(data.ms)}{" "}
        {data.results.some(({ error }) => error) && <Badge tone="bad">Stopped at an error</Badge>}
      </p>
      {data.results.map((result, i) => (
        <ResultCard
          title={`Result ${i + 1}`}
          statement={data.captions[i]}
          fate={data.fates.get(i)}
          result={result}
        />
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
