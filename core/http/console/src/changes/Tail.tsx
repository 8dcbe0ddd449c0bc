import { useState } from "preact/hooks";
import { useStream } from "../api/stream";
import type { Change, Commit, Feed } from "../api/types";
import { count, plural, time } from "../format";
import { Badge, Card, Empty, ErrorNotice, StreamBadge, Table } from "../ui/basics";
import { Cell } from "../ui/Cell";
import { equal } from "../values";

const MAX_CHANGES = 100;
const EARLIER_COMMITS = 20;
const TONES = {
  insert: "good",
  update: "warn",
  delete: "bad",
  schema: "neutral",
  reset: "neutral",
} as const;

interface Entry {
  key: string;
  position: number;
  time_ms: number;
  database: string;
  change: Change;
}

/** The newest changes of a feed. It acknowledges nothing, so the feed's consumer is unaffected. */
export function Tail({ feed }: { feed: Feed }) {
  const [after] = useState(Math.max(feed.acknowledged, feed.position - EARLIER_COMMITS));
  const [entries, setEntries] = useState<Entry[]>([]);
  const [skipped, setSkipped] = useState(0);
  const [paused, setPaused] = useState(false);
  const path = `/api/feeds/${encodeURIComponent(feed.name)}/changes?exact&skip&after=${after}`;
  const stream = useStream(paused ? undefined : { path }, {
    commit({ position, time_ms, database, changes }: Commit) {
      const added = changes
        .map((change, i) => ({ key: `${position}.${i}`, position, time_ms, database, change }))
        .reverse();
      setEntries((old) => [...added, ...old].slice(0, MAX_CHANGES));
    },
    skipped: ({ from, to }: { from: number; to: number }) =>
      setSkipped((old) => old + to - from + 1),
  });

  const followsOthers = feed.databases.length > 0;
  const actions = (
    <>
      {!paused && <StreamBadge {...stream} />}
      <button onClick={() => setPaused(!paused)}>{paused ? "Continue" : "Pause"}</button>
    </>
  );
  return (
    <Card title={`Latest changes in ${feed.name}`} actions={actions}>
      <ErrorNotice error={stream.error} />
      {entries.length ? (
        <Table
          title="Changes"
          headings={[
            "Position",
            "Time",
            "Change",
            ...(followsOthers ? ["Database"] : []),
            "Table",
            "Values",
          ]}
        >
          {entries.map(({ key, position, time_ms, database, change }) => (
            <tr key={key}>
              <td class="muted">{count(position)}</td>
              <td class="muted">{time(time_ms)}</td>
              <td>
                <Badge tone={TONES[change.op]}>{change.op}</Badge>
              </td>
              {followsOthers && <td>{database}</td>}
              <td>{change.table}</td>
              <td class="wrap">
                <Values {...change} />
              </td>
            </tr>
          ))}
        </Table>
      ) : (
        <Empty title="Waiting for changes">Watching a feed does not acknowledge it.</Empty>
      )}
      {skipped > 0 && (
        <footer class="muted">
          Not shown: {plural(skipped, "commit")} that the consumer acknowledged first.
        </footer>
      )}
    </Card>
  );
}

function Values({ columns, before, after, sql }: Change) {
  const row = after ?? before;
  if (!row) return sql ? <code>{sql}</code> : <span class="muted">Any row may have changed.</span>;
  return (
    <div class="pairs">
      {row.map((value, i) => (
        <span>
          <span class="muted">{columns[i]}</span>{" "}
          {before && !equal(before[i]!, value) && (
            <>
              <del>
                <Cell value={before[i]!} />
              </del>
              {" → "}
            </>
          )}
          <Cell value={value} />
        </span>
      ))}
    </div>
  );
}
