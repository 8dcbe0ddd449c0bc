import type { Overview, Status } from "../api/types";
import { age, bytes, count, dateTime, duration, plural } from "../format";
import { useNode } from "../node";
import { Badge, Card, Empty, Stat, Table } from "../ui/basics";
import { Chart } from "./Chart";
import { alarms, hasProblem, quorum } from "./health";
import { Members } from "./Members";

const TONES = { Healthy: "good", Degraded: "warn", Unavailable: "bad" } as const;

export function ClusterPage() {
  const { status, events } = useNode().overview!;
  return (
    <>
      <Summary status={status} />
      <Storage status={status} />
      <Members status={status} />
      <div class="columns">
        <Chart
          title={`Writes on ${status.node_id}`}
          unit="per second"
          measure={(increase, seconds) => increase("writes_total") / seconds}
        />
        <Chart
          title={`Reads on ${status.node_id}`}
          unit="per second"
          measure={(increase, seconds) =>
            Math.max(increase("reads_total"), acknowledged(increase)) / seconds
          }
        />
        <Chart
          title="Local share of acknowledged reads"
          unit="%"
          measure={(increase) => (100 * increase("local_reads_total")) / acknowledged(increase)}
        />
        <Chart
          title="Mean write latency"
          unit="ms"
          measure={(increase) =>
            (1000 * increase("write_seconds_sum")) / increase("write_seconds_count")
          }
        />
      </div>
      <Events events={events} />
    </>
  );
}

/** The reads at the level `acknowledged`. Unlike `reads_total`, they include those of drivers. */
const acknowledged = (increase: (counter: string) => number) =>
  increase("local_reads_total") + increase("remote_reads_total");

function Summary({ status }: { status: Status }) {
  const { voters, reachable, spare } = quorum(status);
  const isDegraded = reachable < voters || alarms(status).length > 0;
  const health =
    status.not_serving || spare < 0 ? "Unavailable" : isDegraded ? "Degraded" : "Healthy";
  return (
    <div class="card stats">
      <Stat title="Health" value={health} tone={TONES[health]}>
        {reachable} of {plural(voters, "voter")} reachable
        {status.failures_tolerated !== null &&
          ` · tolerates ${plural(status.failures_tolerated, "failure")}`}
      </Stat>
      <Stat title="Leader" value={status.leader_id ?? "None"}>
        Term {count(status.term)}
      </Stat>
      <Stat title="Commit index" value={count(status.commit_index)}>
        {bytes(status.log_bytes)} of log
      </Stat>
      <Stat title="Write lock" value={status.write_lock_holder ?? "Free"}>
        {status.write_lock_held_us !== null &&
          `Held for ${duration(status.write_lock_held_us / 1000)} · `}
        {plural(status.write_lock_waiters, "writer")} waiting
      </Stat>
    </div>
  );
}

function Storage({ status }: { status: Status }) {
  const { disk_free_bytes: free } = status;
  return (
    <div class="card stats">
      <Backups status={status} />
      <Stat title="Database size" value={bytes(status.database_used_bytes)}>
        Without free pages
      </Stat>
      <Stat
        title="Free disk space"
        value={free === null ? "Unknown" : bytes(free)}
        tone={hasProblem(status, "LOW_SPACE") ? "warn" : undefined}
      >
        On {status.node_id}
      </Stat>
    </div>
  );
}

function Backups({ status }: { status: Status }) {
  const { backup_lag_us: lag, backup_age_us: full } = status;
  const error = hasProblem(status, "BACKUPS_FAILING");
  if (lag === null) {
    return (
      <Stat title="Backups" value="Off">
        No member has the <code>backups</code> option
      </Stat>
    );
  }
  const state =
    lag >= 2e6
      ? `${age(lag)} behind`
      : error
        ? "Failing"
        : full === null
          ? "Starting"
          : "Up to date";
  return (
    <Stat title="Backups" value={state} tone={error ? "warn" : undefined}>
      {full === null ? "No full backup is known" : `Last full backup ${age(full)} ago`}
    </Stat>
  );
}

function Events({ events }: Pick<Overview, "events">) {
  return (
    <Card title="Recent events">
      {events.length ? (
        <Table title="Events" headings={["Time", "Event", "Details"]}>
          {events.toReversed().map(({ id, time_ms, kind, message }) => (
            <tr key={id}>
              <td class="muted">{dateTime(time_ms)}</td>
              <td>
                <Badge tone={/unreachable|stopped|failed|alarm$/.test(kind) ? "bad" : "neutral"}>
                  {kind.replaceAll("_", " ")}
                </Badge>
              </td>
              <td class="wrap">{message}</td>
            </tr>
          ))}
        </Table>
      ) : (
        <Empty title="No events yet" />
      )}
    </Card>
  );
}
