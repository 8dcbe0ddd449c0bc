import type { Status } from "../api/types";
import type { Sample } from "../node";
import type { Tone } from "../ui/basics";

/** `spare` is how many more voters may fail. It is negative without a majority. */
export function quorum({ members }: Status) {
  const voters = members.filter(({ role }) => role === "voter");
  const reachable = voters.filter((member) => member.reachable !== false).length;
  return { voters: voters.length, reachable, spare: reachable - Math.floor(voters.length / 2) - 1 };
}

/** The tone, the title, the runbook, and the details if the alarm is raised. */
type Alarm = [Tone, string, string, string | null | undefined];

/** The alarms that are raised. */
export function alarms(status: Status): Alarm[] {
  const silent = status.members.filter(({ reachable }) => reachable === false);
  const names = silent.map(({ node_id }) => node_id).join(", ");
  const problems = status.members.flatMap(({ node_id, problem }) =>
    problem ? `${node_id}: ${problem}` : [],
  );
  const all: Alarm[] = [
    ["bad", "This replica is damaged", "damaged-replica", status.damage],
    ["bad", "A database needs attention", "damaged-replica", status.database_warning],
    ["warn", "A member is down", "lost-member", names && `No response from ${names}`],
    ["warn", "There is no failover", "lost-member", status.failover_warning],
    ["warn", "A member is slow", "slow-member", problems.join(". ")],
    ["warn", "Space is running out", "full-disk", status.space_warning],
    ["warn", "A reader keeps a WAL large", "full-disk", status.wal_warning],
    ["warn", "A clock is wrong", "wrong-clock", status.clock_warning],
    ["warn", "Automatic backups are failing", "backups", status.backup_error],
    ["warn", "The voters have different options", "different-options", status.options_warning],
  ];
  return all.filter(([, , , details]) => details);
}

/** Computes a point of a chart from the increase of the counters during `seconds`. */
export type Measure = (increase: (counter: string) => number, seconds: number) => number;

/** Times in seconds, and values. A restart of the node or a mean of nothing leaves a gap. */
export function series(samples: Sample[], measure: Measure): [number[], (number | null)[]] {
  const later = samples.slice(1);
  const values = later.map(({ time_ms, metrics }, i) => {
    const previous = samples[i]!;
    function increase(counter: string) {
      const difference = (metrics[counter] ?? NaN) - (previous.metrics[counter] ?? NaN);
      return difference < 0 ? NaN : difference;
    }
    const value = measure(increase, (time_ms - previous.time_ms) / 1000);
    return Number.isFinite(value) ? value : null;
  });
  return [later.map(({ time_ms }) => time_ms / 1000), values];
}
