import { get } from "../api/http";
import type { Backups } from "../api/types";
import { bytes, count, dateTime, plural } from "../format";
import { useLoad } from "../hooks";
import { Empty, ErrorNotice, Notice, Stat, Table } from "../ui/basics";

/** Each request lists the store. */
const POLL_MS = 30_000;

export function Automatic() {
  const { data, error } = useLoad((signal) => get<Backups>("/api/backups", signal), [], POLL_MS);
  if (error) return <ErrorNotice error={error} />;
  if (!data) return <Empty title="Loading…" />;
  if (!data.enabled) {
    return (
      <Empty title="Automatic backups are off on this node">
        Set the <code>backups</code> option on every voter to back up continuously to an object
        store or a folder.
      </Empty>
    );
  }
  const newest = data.backups.at(-1);
  const size = data.backups.reduce((sum, backup) => sum + backup.bytes, 0);
  return (
    <>
      {data.error && (
        <Notice tone="bad" title="The backup store reports an error">
          {data.error}
        </Notice>
      )}
      {!newest ? (
        !data.error && <Empty title="No backup has been stored yet" />
      ) : (
        <>
          <div class="stats">
            <Stat title="Restorable up to" value={dateTime(newest.last_time_ms)}>
              Log index {count(newest.last_index)}
            </Stat>
            <Stat
              title="Not yet backed up"
              value={plural(
                Math.max(0, data.applied_index - newest.last_index),
                "log entry",
                "log entries",
              )}
            >
              Checked every {POLL_MS / 1000} seconds
            </Stat>
            <Stat title="Full backups" value={count(data.backups.length)}>
              {bytes(size)} in total
            </Stat>
          </div>
          <Table
            title="Stored backups"
            headings={["Created", "Size", "Restorable up to", "Log index"]}
          >
            {data.backups.toReversed().map((backup) => (
              <tr title={backup.name}>
                <td>{dateTime(backup.time_ms)}</td>
                <td>{bytes(backup.bytes)}</td>
                <td data-label="Up to">{dateTime(backup.last_time_ms)}</td>
                <td data-label="Log index">{count(backup.last_index)}</td>
              </tr>
            ))}
          </Table>
        </>
      )}
    </>
  );
}
